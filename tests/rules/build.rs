//! Lists the rules, so that none can be forgotten. A rule is a `pub fn` without arguments or result
//! at the top level of a file in `src/`.

use std::fmt::Write;
use std::path::PathBuf;
use std::{env, fs};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=src");
    let files = fs::read_dir("src")?.map(|file| file.map(|file| file.path()));
    let mut files = files.collect::<Result<Vec<_>, _>>()?;
    files.retain(|path| path.extension().is_some_and(|it| it == "rs"));
    files.sort();

    let mut list = String::new();
    for path in files {
        let source = fs::read_to_string(&path)?;
        let rules: Vec<&str> = source.lines().filter_map(rule).collect();
        if let (Some(chapter), false) = (path.file_stem(), rules.is_empty()) {
            writeln!(list, "{}: [{},];", chapter.display(), rules.join(", "))?;
        }
    }
    let code = format!(
        "/// Passes all rules to a macro, as `chapter: [rule, ..];`, so that a runner can turn each
         /// into a test of its platform.
         #[macro_export]
         macro_rules! for_each_rule {{ ($callback:ident) => {{ $callback! {{ {list} }} }}; }}"
    );
    Ok(fs::write(PathBuf::from(env::var("OUT_DIR")?).join("list.rs"), code)?)
}

/// The name of the rule that starts on this line. After a long name, the brace is on the next line.
fn rule(line: &str) -> Option<&str> {
    line.strip_prefix("pub fn ")?.trim_end_matches(" {").strip_suffix("()")
}
