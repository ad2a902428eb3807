//! The list of rules, which `build.rs` collects from the chapters.

include!(concat!(env!("OUT_DIR"), "/list.rs"));

macro_rules! list {
    ($($chapter:ident: [$($rule:ident,)*];)*) => {
        /// Every rule with its chapter and its name.
        pub const RULES: &[(&str, &str, fn())] = &[
            $($((stringify!($chapter), stringify!($rule), crate::$chapter::$rule),)*)*
        ];
    };
}

for_each_rule!(list);
