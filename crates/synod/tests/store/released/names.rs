//! Checks at compile time that the public names of released versions still exist.
//!
//! `tests/released/names.py` generates the lists; the macros here turn each entry into code that is
//! type-checked but never called. A type may become an alias, and any item may be deprecated.
//! Generic parameters follow the type in square brackets.

#![allow(dead_code, unused_imports, reason = "the test is that the names resolve")]
#![allow(deprecated, reason = "a released name may remain as a deprecated alias")]
#![allow(irrefutable_let_patterns, reason = "some enums have a single variant")]
#![allow(clippy::all, reason = "generated code")]

/// `module: name, ..;`
macro_rules! paths {
    ($($($module:ident)::+: $($name:ident),+;)*) => {
        const _: () = { $(use $($module)::+::{$($name as _),+};)* };
    };
}

/// `Struct [generics]: field, ..;`
macro_rules! fields {
    ($($owner:ty $([$($generics:tt)*])?: $($field:tt),+;)*) => {$(
        const _: () = {
            fn check<$($($generics)*)?>(value: &$owner) {
                $(let _ = &value.$field;)+
            }
        };
    )*};
}

/// `Enum [generics]: Variant(field, ..), ..;`
macro_rules! variants {
    ($($owner:ty $([$($generics:tt)*])?: $($variant:ident $(($($field:tt),+))?),+;)*) => {$(
        const _: () = {
            // A pattern cannot start with `<$owner>::`, but it can start with `Self::`.
            trait Check {
                fn check(&self);
            }
            impl<$($($generics)*)?> Check for $owner {
                fn check(&self) {
                    $(if let Self::$variant { $($($field: _,)+)? .. } = self {})+
                }
            }
        };
    )*};
}

/// `Type [generics]: method or constant, ..;`
macro_rules! associated_values {
    ($($owner:ty $([$($generics:tt)*])?: $($name:ident),+;)*) => {$(
        const _: () = {
            // The argument implies the type's lifetime bounds.
            fn check<$($($generics)*)?>(_: &$owner) {
                $(let _ = <$owner>::$name;)+
            }
        };
    )*};
}

/// `This [This: Trait]: Type, ..;`
macro_rules! associated_types {
    ($($owner:ident [$($generics:tt)*]: $($name:ident),+;)*) => {$(
        const _: () = {
            fn check<$($generics)*>($(_: &$owner::$name),+) {}
        };
    )*};
}

/// `Type::method [generics]: (argument type, ..);`. Arguments fix the `impl Trait` parameters.
macro_rules! generic_methods {
    ($($method:path [$($generics:tt)*]: ($($argument:ty),*);)*) => {$(
        const _: () = {
            fn any<T>() -> T {
                unreachable!("only type-checked")
            }
            fn check<$($generics)*>() {
                let _ = $method($(any::<$argument>()),*);
            }
        };
    )*};
}

#[path = "names_26bc4fb.rs"]
mod names_26bc4fb;
#[path = "names_761868b.rs"]
mod names_761868b;
#[path = "names_9d10359.rs"]
mod names_9d10359;
#[path = "names_d34be9ce.rs"]
mod names_d34be9ce;
