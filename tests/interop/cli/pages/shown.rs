//! The commands that the pages show: each is run as it stands there, on a machine with the pages' addresses. What
//! cannot be run there has another place where it is tested, or the test fails.

use std::fs;
use std::path::{Path, PathBuf};

/// Where a page has a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// A line of a block: run as it stands.
    Line,
    /// In a sentence or a table: may have placeholders, or only name a command.
    Named,
}

/// A command of a page.
#[derive(Debug, Clone)]
pub struct Shown {
    /// `docs/reference/commands.md:12`.
    pub place: String,
    /// The lines of one block have one number: they follow each other.
    pub group: usize,
    pub form: Form,
    pub text: String,
}

/// Programs that pages name, whether this machine has them or not.
const PROGRAMS: [&str; 16] = [
    "podman",
    "chronyc",
    "top",
    "sysctl",
    "homing",
    "doveadm",
    "homing-loadgen",
    "loadgen",
    "systemctl",
    "journalctl",
    "curl",
    "openssl",
    "apt",
    "apt-get",
    "cargo",
    "make",
];

/// What begins like a command in a sentence, and is none: there are programs of these names.
const NO_COMMANDS: [(&str, &str); 5] = [
    ("service ", "a block of Dovecot's configuration"),
    ("haproxy = ", "a setting"),
    ("kill waiting", "why a lookup waits"),
    ("split ring", "a line of the log"),
    ("reset the connection", "a line of the log"),
];

/// All pages, below the root of the repository.
fn pages() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut pages: Vec<_> = [
        "",
        "docs",
        "docs/appendix",
        "docs/guides",
        "docs/migrate",
        "docs/operate",
        "docs/protocol",
        "docs/reference",
        "docs/stacks",
        "docs/start",
        "loadgen",
        "dist",
        "dist/dovecot",
        "dist/oci",
        "tests/interop/chaos",
        "tests/interop",
        "tests/fuzz",
        "tests/compat/released",
        "tests/interop/ring",
        "tests/sim",
    ]
    .iter()
    .flat_map(|folder| fs::read_dir(root.join(folder)).expect("pages").flatten())
    .map(|file| file.path())
    // Settings that users get have comments.
    .filter(|path| {
        let ending = path.extension().unwrap_or_default();
        ending == "md"
            || path.components().any(|it| it.as_os_str() == "dist")
                && (ending == "toml" || ending == "conf" || path.ends_with("Containerfile"))
    })
    // What was true of a release.
    .filter(|path| !path.ends_with("CHANGELOG.md"))
    // Its commands have placeholders.
    .filter(|path| !path.ends_with("docs/reference/findings.md"))
    .collect();
    // After their lookup of ann, a graceful command would wait for her sessions at Dovecot until its time is over.
    pages.sort_by_key(|path| (path.starts_with(root.join("docs/protocol")), path.clone()));
    pages
}

/// The commands of all pages, in their order.
pub fn commands() -> Vec<Shown> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = Vec::new();
    for page in pages() {
        let text = fs::read_to_string(&page).expect("a page");
        let name = page.strip_prefix(root).expect("below the root");
        found.extend(of_page(&name.display().to_string(), &text));
    }
    // Numbers of groups are those of each page until here.
    let mut last = None;
    let mut number = 0;
    for shown in &mut found {
        let page = shown.place.split(':').next().map(str::to_owned);
        let key = Some((page, shown.group));
        if key != last {
            number += 1;
            last = key;
        }
        shown.group = number;
    }
    found
}

/// The commands of a page.
fn of_page(name: &str, page: &str) -> Vec<Shown> {
    let mut found = Vec::new();
    let mut fence: Option<&str> = None;
    let (mut group, mut unfinished) = (0, String::new());
    for (at, line) in page.lines().enumerate() {
        let mut add = |group, form, text: &str| {
            found.push(Shown {
                place: format!("{name}:{}", at + 1),
                group,
                form,
                text: text.to_owned(),
            });
        };
        if let Some(kind) = line.trim_start().strip_prefix("```")
            && !kind.contains('`')
        {
            fence = if fence.is_some() { None } else { Some(kind) };
            group += 1;
            continue;
        }
        match fence {
            Some("" | "sh") => {
                let line = line.trim();
                unfinished.push_str(line.strip_prefix("$ ").unwrap_or(line));
                if let Some(begun) = unfinished.strip_suffix('\\') {
                    unfinished = begun.to_owned();
                } else if unfinished.starts_with("for ") && !unfinished.ends_with("done") {
                    unfinished.push('\n');
                } else {
                    let whole = std::mem::take(&mut unfinished);
                    if is_command(&whole) {
                        add(group, Form::Line, &whole);
                    }
                }
            }
            Some(_) => {}
            None => {
                for text in named(name, line) {
                    group += 1;
                    add(group, Form::Named, &text);
                }
            }
        }
    }
    assert_eq!(fence, None, "{name}: a block does not end");
    found
}

/// Whether this machine has a program.
fn is_there(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(program).is_file())
}

/// Whether a line of a block begins with a program, of this machine or of Homing. Pictures do not count.
pub fn is_command(line: &str) -> bool {
    let word = line.split_whitespace().next().unwrap_or("");
    // Words of pictures, files and protocols that happen to be programs as well.
    let drawn = line.contains(['─', '│', '…']);
    let known = PROGRAMS.contains(&word) || word == "for" || word.contains('/');
    !word.is_empty() && !drawn && (known || word.chars().all(char::is_lowercase) && is_there(word))
}

/// What stands between backquotes of a line and is a command. The tables of docs/reference/commands.md leave out the
/// word `homing`.
fn named(page: &str, line: &str) -> Vec<String> {
    let line = line.replace("\\|", "\u{1}");
    let (first, rest) = match line.strip_prefix("| `") {
        Some(row) if page == "docs/reference/commands.md" => {
            let end = row.find(" |").unwrap_or(row.len());
            (format!("`{}", &row[..end]), row[end..].to_owned())
        }
        _ => (String::new(), line.clone()),
    };
    let spans = |text: &str| {
        let spans = text.split('`').skip(1).step_by(2);
        let plain = spans.map(|span| span.replace('\u{1}', "|").replace('…', ""));
        plain.map(|span| span.trim().to_owned()).collect::<Vec<_>>()
    };
    let is_order = |span: &String| span.starts_with(|letter: char| letter.is_ascii_lowercase());
    let mut found: Vec<_> = spans(&first)
        .into_iter()
        .filter(is_order)
        .map(|span| format!("homing {span}"))
        .collect();
    let is_command = |span: &String| {
        let is_none = NO_COMMANDS.iter().any(|(begin, _)| span.starts_with(begin));
        let program = span.split_once(' ').map(|(program, _)| program);
        let is_word = |program: &str| program.starts_with(|it: char| it.is_ascii_lowercase());
        let is_known = |it: &str| PROGRAMS.contains(&it) || is_word(it) && is_there(it);
        !is_none && program.is_some_and(is_known)
    };
    found.extend(spans(&rest).into_iter().filter(is_command));
    found
}

/// All commands that a form with `[OPTIONAL]` and `one|other` stands for.
pub fn variants(form: &str) -> Vec<String> {
    if let Some(open) = form.find('[')
        && let Some(length) = form[open..].find(']')
    {
        let (before, rest) = (&form[..open], &form[open + length + 1..]);
        let inner = &form[open + 1..open + length];
        return std::iter::once("")
            .chain(inner.split('|'))
            .flat_map(|one| variants(&format!("{before}{one}{rest}")))
            .collect();
    }
    let words: Vec<_> = form.split_whitespace().collect();
    let choice = words
        .iter()
        .position(|word| word.contains('|') && word.len() > 2);
    match choice {
        Some(at) => words[at]
            .split('|')
            .flat_map(|one| {
                let mut words = words.clone();
                words[at] = one;
                variants(&words.join(" "))
            })
            .collect(),
        None => vec![words.join(" ")],
    }
}

/// Who has the program alone gets these files by the commands of the page, which
/// `commands_of_the_pages_work` runs.
#[test]
fn the_page_on_the_director_installs_what_it_includes() {
    let page = include_str!("../../../../docs/appendix/director.md");
    let commands = of_page("docs/appendix/director.md", page);
    let mut included: Vec<_> = page
        .lines()
        .filter_map(|line| line.trim().strip_prefix("!include /usr/share/homing/"))
        .collect();
    included.sort_unstable();
    included.dedup();
    assert_eq!(included, ["dovecot-2.3.conf", "dovecot-2.4.conf"]);
    for name in included {
        let command = format!("homing config example {name} > /usr/share/homing/{name}");
        let is_shown = commands
            .iter()
            .any(|it| it.form == Form::Line && it.text == command);
        assert!(is_shown, "the appendix has no line `{command}`");
    }
}

#[test]
fn commands_are_found() {
    let page = "`homing up HOST`, `up`, `service x`, `ls -a`\n\n| `down [-f\\|-F] HOST\\|all` | as `homing up` |\n```\n$ ls -l \\\n  /etc # x\n\
                total 5\n drwx─\n```\n```toml\nls = 1\n```\n";
    let found: Vec<_> = of_page("docs/reference/commands.md", page)
        .into_iter()
        .map(|shown| (shown.place, shown.form, shown.text))
        .collect();
    let at = |line: usize, form, text: &str| {
        (
            format!("docs/reference/commands.md:{line}"),
            form,
            text.to_owned(),
        )
    };
    assert_eq!(
        found,
        [
            at(1, Form::Named, "homing up HOST"),
            at(1, Form::Named, "ls -a"),
            at(3, Form::Named, "homing down [-f|-F] HOST|all"),
            at(3, Form::Named, "homing up"),
            at(6, Form::Line, "ls -l /etc # x"),
        ]
    );
    assert_eq!(
        variants(&found[2].2),
        [
            "homing down HOST",
            "homing down all",
            "homing down -f HOST",
            "homing down -f all",
            "homing down -F HOST",
            "homing down -F all"
        ]
    );
}
