//! Lists that come in parts, by address.

use std::net::{IpAddr, Ipv4Addr};

use super::addresses::cursor_address;
use super::problem::Problem;
use homing_core::ip_text::ip_order;
use homing_wire::name_text::host_text;

/// Behind the row of that number of those with this address.
pub type Cursor = (IpAddr, usize);

/// The cursor that a client gives back.
///
/// # Errors
/// The text is not a cursor.
pub fn cursor(text: &str) -> Result<Cursor, Problem> {
    let read = || {
        let (ip, number) = text.rsplit_once('-')?;
        Some((cursor_address(ip).ok()?, number.parse().ok()?))
    };
    read().ok_or_else(|| Problem::bad("invalid cursor"))
}

/// Which part of a list is wanted.
#[derive(Clone, Copy, Debug)]
pub struct Wanted {
    /// What is behind this.
    pub after: Option<Cursor>,
    /// Most rows.
    pub limit: usize,
}

impl Wanted {
    /// The wanted page of `rows`, and the cursor of the next. `ip`: the address of a row; several may have the same,
    /// and those without any are the first.
    pub fn part<T>(
        self,
        mut rows: Vec<T>,
        ip: impl Fn(&T) -> Option<IpAddr>,
    ) -> (Vec<T>, Option<String>) {
        let ip = |row: &T| ip(row).unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        // Those of one address stay in their order.
        rows.sort_by(|a, b| ip_order(ip(a), ip(b)));
        let mut numbered: Vec<(Cursor, T)> = Vec::with_capacity(rows.len());
        for row in rows {
            let ip = ip(&row);
            let number = match numbered.last() {
                Some(&((last, number), _)) if last == ip => number + 1,
                _ => 0,
            };
            numbered.push(((ip, number), row));
        }
        if let Some((ip, number)) = self.after {
            numbered.retain(|((own, at), _)| ip_order(*own, ip).then(at.cmp(&number)).is_gt());
        }
        let more = numbered.len() > self.limit;
        numbered.truncate(self.limit);
        let last = numbered.last().filter(|_| more);
        let next = last.map(|((ip, number), _)| format!("{}-{number}", host_text(*ip)));
        (numbered.into_iter().map(|(_, row)| row).collect(), next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_list_are_the_list() {
        let row = |ip: &str, name: &'static str| (ip.parse().ok(), name);
        let rows: Vec<(Option<IpAddr>, &str)> = vec![
            row("", "stranger"),
            row("", "another"),
            row("10.0.0.1", "imap"),
            row("10.0.0.1", "pop3"),
            row("10.0.0.2", "imap"),
            row("fd00::1", "imap"),
            row("fd00::1", "lmtp"),
        ];
        for limit in 1..9 {
            let (mut seen, mut after) = (Vec::new(), None);
            loop {
                let (part, next) = Wanted { after, limit }.part(rows.clone(), |row| row.0);
                assert!(part.len() <= limit);
                seen.extend(part);
                match next {
                    Some(next) => after = Some(cursor(&next).expect("ours")),
                    None => break,
                }
            }
            assert_eq!(seen, rows, "{limit}");
        }
        assert!(cursor("10.0.0.1").is_err() && cursor("x y-1").is_err());
    }
}
