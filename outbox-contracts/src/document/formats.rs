//! String formats as patterns, so that no language needs a parser of its own for them.

const HEX: &str = "[0-9a-fA-F]";
const TIME: &str = r"([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](\.[0-9]+)?";
const LEAP_SECOND: &str = r"23:59:60(\.[0-9]+)?";
const OFFSET: &str = "([Zz]|[+-]([01][0-9]|2[0-3]):[0-5][0-9])";

/// The patterns that the whole text must match. Empty for a format that is not checked.
#[must_use]
pub fn format_patterns(format: &str) -> Vec<String> {
    match format {
        // The spellings that the `uuid` crate reads.
        "uuid" => {
            let hyphenated = format!("{HEX}{{8}}(-{HEX}{{4}}){{3}}-{HEX}{{12}}");
            vec![format!(
                r"{HEX}{{32}}|(urn:uuid:)?{hyphenated}|\{{{hyphenated}\}}"
            )]
        }
        // garde's rule, without its feature `email-idna`.
        "email" => {
            let label = "[a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?";
            let user = "[a-zA-Z0-9.!#$%&'*+/=?^_`{|}~-]+";
            vec![
                "[!-?A-~]{1,64}@[!-~]{1,255}".to_owned(),
                format!(r"{user}@({label}(\.{label})*|\[({}|{})\])", ipv4(), ipv6()),
            ]
        }
        "ipv4" => vec![ipv4()],
        "ipv6" => vec![ipv6()],
        "ip" => vec![format!("{}|{}", ipv4(), ipv6())],
        "date" => vec![date()],
        "date-time" => vec![format!("{}[Tt ]{}", date(), time())],
        "partial-date-time" => vec![format!("{}T({TIME}|{LEAP_SECOND})", date())],
        "time" => vec![time()],
        "partial-time" => vec![format!("{TIME}|{LEAP_SECOND}")],
        _ => Vec::new(),
    }
}

fn time() -> String {
    format!("({TIME}{OFFSET}|{LEAP_SECOND}([Zz]|[+-]00:00))")
}

fn date() -> String {
    let day = "(0[1-9]|1[0-2])-(0[1-9]|1[0-9]|2[0-8])|(0[13-9]|1[0-2])-(29|30)|(0[13578]|1[02])-31";
    let fourth = "0[48]|[2468][048]|[13579][26]";
    format!("([0-9]{{4}}-({day})|([0-9]{{2}}({fourth})|(00|{fourth})00)-02-29)")
}

fn ipv4() -> String {
    let byte = "(25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])";
    format!(r"{byte}(\.{byte}){{3}}")
}

/// The grammar of RFC 3986, section 3.2.2.
fn ipv6() -> String {
    let group = format!("{HEX}{{1,4}}");
    let gap_after = |most: usize| format!("(({group}:){{0,{}}}{group})?::", most - 1);
    let starts = String::from_iter(
        (1..=5).map(|most| format!("|{}({group}:){{{}}}", gap_after(most), 5 - most)),
    );
    format!(
        "(({group}:){{6}}|::({group}:){{5}}{starts})({group}:{group}|{})|{}{group}|{}",
        ipv4(),
        gap_after(6),
        gap_after(7)
    )
}
