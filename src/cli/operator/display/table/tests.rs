use proptest::prelude::*;

use super::*;

fn table() -> Table {
    let mut table = Table::new(&["address", "vhosts#", "tag", "+of its share#"]);
    table.row(["10.0.0.1", "5", "", "+8 %"].map(str::to_owned));
    table.row(["2001:db8::1:2", "1200", "t1", ""].map(str::to_owned));
    table.problem(true);
    table
}

#[test]
fn programs_get_the_columns_and_titles_of_the_first_release_in_the_proxies_order() {
    let released = "address        vhosts  tag\n\
                    10.0.0.1            5  -\n\
                    2001:db8::1:2    1200  t1\n";
    assert_eq!(table().render(None), released);
    assert_eq!(table().wide(true).render(None), released);
    assert_eq!(Table::new(&["a", "b#"]).render(None), "a  b\n");
}

#[test]
fn people_get_their_words_and_problems_first() {
    assert_eq!(
        table().render(Some(80)),
        "address        weight  tag  of its share\n\
         2001:db8::1:2    1200  t1              -\n\
         10.0.0.1            5  -            +8 %\n"
    );
}

#[test]
fn a_narrow_terminal_shows_what_matters_and_says_how_to_see_the_rest() {
    let narrow = table().leaving(&["tag"]);
    assert_eq!(
        narrow.render(Some(35)),
        "address        weight  of its share\n\
         2001:db8::1:2    1200             -\n\
         10.0.0.1            5          +8 %\n\
         --wide shows more columns\n"
    );
    // The narrow column comes back after the wide one has gone.
    assert_eq!(
        narrow.render(Some(30)),
        "address        weight  tag\n\
         2001:db8::1:2    1200  t1\n\
         10.0.0.1            5  -\n\
         --wide shows more columns\n"
    );
    assert!(
        narrow
            .render(Some(5))
            .starts_with("address\n2001:db8::1:2\n")
    );
    let wide = narrow.wide(true).render(Some(5));
    assert_eq!(wide, table().render(Some(80)));
}

#[test]
fn texts_are_cut_and_numbers_and_addresses_are_not() {
    let mut table = Table::new(&["address", "to@", "error", "users#"]);
    let error = "the backend does not answer to NOOP";
    table.row(["10.0.0.1", "2001:db8::1:2", error, "123456789"].map(str::to_owned));
    assert_eq!(
        table.render(Some(60)),
        "address   to             error                         users\n\
         10.0.0.1  2001:db8::1:2  the backend does not an…  123456789\n"
    );
}

#[test]
fn a_long_name_has_a_line_of_its_own() {
    let mut table = Table::new(&["user", "backend@"]);
    let long = "somebody.with.a.very.long.name@mail.example.org";
    table.row([long, "10.0.0.1"].map(str::to_owned));
    table.row(["ann", "10.0.0.2"].map(str::to_owned));
    assert_eq!(
        table.render(Some(60)),
        format!("user  backend\n{long}\n      10.0.0.1\nann   10.0.0.2\n")
    );
    assert!(table.render(None).contains(&format!("{long}  10.0.0.1")));
}

#[test]
fn two_hundred_backends_end_with_how_many_need_a_look() {
    let mut table = Table::new(&["address", "state"]);
    for at in 0..200 {
        let state = if at == 150 { "down" } else { "up" };
        table.row([format!("10.0.0.{at}"), state.to_owned()]);
        table.problem(state == "down");
    }
    let text = table.render(Some(80));
    assert!(text.starts_with("address     state\n10.0.0.150  down\n10.0.0.0    up\n"));
    assert!(text.ends_with("\n1 of 200 needs attention: see the first lines\n"));
}

#[test]
fn names_do_not_act_on_the_terminal_and_wide_ones_are_counted_as_such() {
    let mut table = Table::new(&["user", "n"]);
    table.row(["a\u{1b}[31mb".to_owned(), "1".to_owned()]);
    table.row(["日本".to_owned(), "2".to_owned()]);
    assert_eq!(
        table.render(None),
        "user     n\na\u{fffd}[31mb  1\n日本     2\n"
    );
    assert_eq!(cut("日本語日本", 6), "日本…");
}

proptest! {
    #[test]
    fn no_line_is_wider_than_the_terminal_unless_a_name_is(
        cells in prop::collection::vec(("\\PC{0,60}", "\\PC{0,30}", "[0-9]{0,8}"), 0..5), room in 10..120usize,
    ) {
        let mut table = Table::new(&["name", "text", "number#"]);
        let mut names = Vec::new();
        for (name, text, number) in cells {
            names.push(safe(&name));
            table.row([name, text, number]);
        }
        let text = table.render(Some(room));
        for line in text.lines() {
            prop_assert!(line.width() <= room || names.iter().any(|name| line.trim_end() == name.trim_end()), "{line:?}");
        }
        for name in names.iter().filter(|name| !name.trim().is_empty()) {
            prop_assert!(text.contains(name.trim_end()), "{name:?} is cut");
        }
    }
}

#[test]
fn a_cut_response_keeps_its_smtp_code() {
    let mut table = Table::new(&["user", "response!"]);
    table.row(
        [
            "ann",
            "backend 10.2.0.250 has answered: 452 4.2.2 Mailbox is full",
        ]
        .map(str::to_owned),
    );
    assert!(table.render(Some(26)).contains("ann   …452 4.2.2 Mailbox"));
    assert!(table.render(Some(80)).contains("ann   backend"));
}
