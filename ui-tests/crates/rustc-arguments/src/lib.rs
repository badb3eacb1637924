//! A macro that tells a test how cargo compiled it.

use proc_macro::{Delimiter, Group, Literal, Punct, Spacing, TokenStream, TokenTree};

/// The compiler that expands this macro, and the arguments that name the edition and the dependencies of the crate,
/// as an array of strings. A macro runs inside the compiler, so it reads them there.
#[proc_macro]
pub fn rustc_arguments(_: TokenStream) -> TokenStream {
    let compiler = std::env::current_exe().expect("the compiler has a path");
    let compiler = compiler.into_os_string().into_string();
    let mut told = vec![compiler.expect("the compiler's path is Unicode")];
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        match &*argument {
            "-L" | "--extern" => {
                told.push(argument);
                told.extend(arguments.next());
            }
            _ if argument.starts_with("--edition") => told.push(argument),
            _ => {}
        }
    }
    let comma = || TokenTree::from(Punct::new(',', Spacing::Alone));
    let strings = told.iter().map(|text| Literal::string(text).into());
    let list = strings.flat_map(|string: TokenTree| [string, comma()]);
    TokenTree::from(Group::new(Delimiter::Bracket, list.collect())).into()
}
