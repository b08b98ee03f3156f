//! A short run of the mail proxy's fuzz properties, with the same inputs each time. They are made of honest dialogues and
//! of the words that an attack needs.

mod linear;
mod properties;

use homing_mail::proxy_protocol;
use homing_mail::sasl::encode;
use properties::{CountingAllocator, SEPARATOR, after_login, proxy_header, whole_login};
use properties::{doveadm, lmtp, quota_status, user_map};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// Xorshift, so that no version of a library changes the inputs.
struct Random(u64);

impl Random {
    fn below(&mut self, count: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 16) as usize % count
    }

    /// One of the texts that `|` divides.
    fn pick(&mut self, texts: &'static str) -> &'static str {
        let at = self.below(texts.split('|').count());
        texts.split('|').nth(at).expect("one of them")
    }

    /// The text of a field: mostly honest, else with what ends a field or a line somewhere, at times very often.
    fn field(&mut self) -> String {
        let odd = self.pick(
            "\r\nx NOOP\r\n|\nx|\r|\0|\tx=y|\x01|\"|\\| LOGIN=x|\"\"|x |()|{0+}\r\n|+0D+0A|%0A|ö",
        );
        match self.below(12) {
            0 => odd.repeat(self.below(16_000 / odd.len())),
            1..4 => format!("a{odd}b"),
            _ => "ann".to_owned(),
        }
    }

    /// Cuts `bytes` into pieces.
    fn cut(&mut self, mut bytes: Vec<u8>) -> Vec<u8> {
        for _ in 0..self.below(3) {
            bytes.insert(self.below(bytes.len() + 1), SEPARATOR);
        }
        bytes
    }
}

/// Runs `property` on this many inputs. Both of its results must be frequent, or the inputs prove little.
fn run(count: usize, property: fn(&[u8]) -> bool, input: impl Fn(&mut Random) -> Vec<u8>) {
    let mut random = Random(0x9e37_79b9_7f4a_7c15);
    let holds = (0..count).filter(|_| property(&input(&mut random))).count();
    assert!(
        (count / 10..count * 9 / 10).contains(&holds),
        "{holds} of {count}"
    );
}

#[test]
fn any_proxy_header_is_bounded_and_names_a_host_or_none() {
    let addresses = ["192.0.2.7:51322", "192.0.2.1:143"].map(|it| it.parse().unwrap());
    run(3000, proxy_header, |random| {
        let mut header = proxy_protocol::write(Some(addresses.into()));
        for _ in 0..random.below(4) {
            let value = random.field();
            header.push([2, 2, 0x20, 4][random.below(4)]);
            header.extend((value.len() as u16).to_be_bytes());
            header.extend(value.bytes());
        }
        let length = (header.len() - 16) as u16;
        header[14..16].copy_from_slice(&length.to_be_bytes());
        if random.below(4) == 0 {
            header = b"PROXY TCP4 192.0.2.7 192.0.2.1 51322 143\r\nx".to_vec();
        }
        for _ in 0..random.below(2) {
            let at = random.below(header.len());
            header[at] = random.below(256) as u8;
        }
        header
    });
}

#[test]
fn any_login_is_bounded_and_sends_only_the_lines_that_are_meant() {
    run(2000, whole_login, |random| {
        let [name, a, b, user, password] = [(); 5].map(|()| random.field());
        let base64 = |text: String| encode(text.as_bytes()).escape_ascii().to_string();
        let plain = base64(format!("\0{user}\0{password}"));
        let forward = base64(format!("x={b}"));
        let xclient = format!("XCLIENT SESSION={a} FORWARD={forward} DESTNAME={b}");
        let literal = |text: &str| format!("{{{}+}}\r\n{text}", text.len());
        let protocol = random.below(4);
        let dialogue = match (protocol, random.below(2)) {
            (0, 0) => format!("a ID ({a})\r\nb AUTHENTICATE PLAIN {plain}\r\n"),
            (0, _) => {
                let [a, b, user, password] = [a, b, user, password].map(|it| literal(&it));
                format!("a ID (x-session-id {a} x-forward-x {b})\r\nb LOGIN {user} {password}\r\n")
            }
            (1, 0) => format!("{xclient}\r\nUSER {user}\r\nPASS {password}\r\n"),
            (1, _) => format!("{xclient}\r\nAUTH PLAIN {plain}\r\n"),
            (2, _) => format!("{xclient}\r\nAUTHENTICATE \"PLAIN\" \"{plain}\"\r\n"),
            _ => format!("{xclient} HELO={b}\r\nEHLO {a}\r\nAUTH PLAIN {plain}\r\n"),
        };
        let start = [protocol as u8, random.below(8) as u8];
        [
            &start,
            name.as_bytes(),
            &[SEPARATOR],
            &random.cut(dialogue.into()),
        ]
        .concat()
    });
}

#[test]
fn no_framing_hides_a_forbidden_command() {
    run(30_000, after_login, |random| {
        let kind = [0, 1, 2, 3, 3, 3, 7, 7, 7][random.below(9)];
        let words = match kind % 4 {
            3 => {
                "DATA|DATA|DATA|D\\ATA|.|.|.|..|x|BDAT 4|BDAT 20 LAST|BDAT 04|BDAT 9 |bdat9|NOOP|xclient a=b|X\\FORWARD a=b"
            }
            _ => {
                "a X {9}|a X {30+}|a X \"{5+}|x||a |a unauthenticate|UNAUTHENTICATE|a COMPRESS DEFLATE|XCLIENT a=b"
            }
        };
        let mut input = Vec::new();
        for _ in 0..random.below(9) {
            input.extend(random.pick(words).bytes());
            input.extend(
                random
                    .pick("\r\n|\r\n|\r\n|\r\n|\r\n|\r\n|\n|\r\r\n|\r|")
                    .bytes(),
            );
            input.extend((random.below(2) == 0).then_some(SEPARATOR));
        }
        [vec![kind, random.below(256) as u8], random.cut(input)].concat()
    });
}

/// Up to four of a client's requests, each followed by something that may happen meanwhile.
fn requests(
    random: &mut Random,
    request: fn(&mut Random) -> String,
    events: &'static str,
) -> Vec<u8> {
    let mut script = Vec::new();
    for _ in 0..random.below(5) {
        script.extend(format!("c{}", request(random)).bytes().chain([SEPARATOR]));
        script.extend(random.pick(events).bytes().chain([SEPARATOR]));
    }
    script
}

#[test]
fn no_form_of_an_option_selects_users_at_a_backend() {
    let command = |random: &mut Random| {
        let name = random.pick("save|mailbox status|purge|expunge|plugin|plugin|dsync-server|who");
        let arguments = "-A|-u|-ua*|-F|-m|-t|-f|-d|-tA|-mA|-fu|-t-|--|--|-|x|--user|--al|--mailbox|--field=x|\x01-A|--\x010";
        let arguments = (0..random.below(5)).map(|_| random.pick(arguments));
        let arguments = arguments.fold(String::new(), |all, it| all + "\t" + it);
        let data = if name == "save" { "x\n.\n" } else { "" };
        format!("\tann\t{name}{arguments}\n{data}")
    };
    let events =
        "b\0\0\0\0\x03\n+\n|b\0\0\0\0\x03\n+\n|b\0\0\0\0\x09a|bL\0\0\0\x01x|bx|e|f|h|l|m|r|t|";
    run(20_000, doveadm, |random| requests(random, command, events));
}

#[test]
fn any_policy_request_is_one_request_at_its_backend() {
    let request = |random: &mut Random| {
        let lines =
            "recipient=ann\n|recipient=\"a\\\"\"@b\r\n|protocol_state=RCPT\n|size=1\n|\0\n|\r\n|x";
        let lines: String = (0..random.below(4)).map(|_| random.pick(lines)).collect();
        lines + "\n"
    };
    let events = "baction=OK\n\n|baction=\n\n|bx|e|f|h|l|m|r|t|";
    run(5000, quota_status, |random| {
        requests(random, request, events)
    });
}

#[test]
fn no_text_of_a_message_is_a_command_at_a_backend() {
    let transaction = |random: &mut Random| {
        let names = "ann|ben|ben|cem|xena|\"a b\"|a>b|@x:ann|a\rEVIL";
        let mut text = format!("MAIL FROM:<{}>\r\n", random.pick(names));
        for _ in 0..random.below(4) {
            text += &format!("RCPT TO:<{}>\r\n", random.pick(names));
        }
        let body = (0..random.below(12)).map(|_| random.pick(".|.|\r|\n|\r\n|EVIL\r\n"));
        let body = String::from_iter(body);
        text + &match random.below(4) {
            0 => format!("BDAT {} LAST\r\n{body}", body.len()),
            1 => format!("BDAT {}\r\n{body}", body.len()),
            2 => format!("DATA\r\n{body}"),
            _ => format!("DATA\r\n{body}\r\n.\r\n"),
        }
    };
    let events = "||||s|s|f|v|t|r|l|b250 x\r\n|bx\n";
    run(10_000, lmtp, |random| requests(random, transaction, events));
}

#[test]
fn a_map_file_means_the_same_in_any_pieces() {
    run(5_000, user_map, |random| {
        let mut text = String::new();
        for _ in 0..random.below(4) {
            text += random.pick("ann|\"Ben@X\"|@x|*|user|\u{feff}Ö|# c|6:OK");
            text += random.pick(" |,|\t|; | ,,");
            text += random.pick("a|a|OLD|old,|-|o");
            text += random.pick("\n|\r\n|\r|\n\n|");
        }
        random.cut(text.into_bytes())
    });
}
