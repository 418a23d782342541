//! The exposition formats of `/metrics`, and the choice between them by the `Accept` header.
//!
//! Both formats have the same sample lines, so a series has the same name and labels in either.

/// A format of the metrics page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    /// Prometheus's text format 0.0.4, which every scraper reads.
    Classic,
    /// OpenMetrics 1.0.0.
    OpenMetrics,
}

impl Format {
    /// OpenMetrics if these `Accept` values name it and prefer nothing else that is served.
    pub(crate) fn negotiate<'a>(accept: impl Iterator<Item = &'a str>) -> Format {
        let mut best = (Format::Classic, 0.0);
        for (format, quality) in accept.flat_map(|value| value.split(',')).filter_map(media_range) {
            if quality > best.1 {
                best = (format, quality);
            }
        }
        best.0
    }

    /// The value of `Content-Type`.
    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Format::Classic => "text/plain; version=0.0.4; charset=utf-8",
            Format::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }

    /// Converts an OpenMetrics page to this format.
    pub(crate) fn convert(self, page: String) -> String {
        match self {
            Format::Classic => classic(&page),
            Format::OpenMetrics => page,
        }
    }
}

/// The format that one entry of `Accept` asks for, and its quality; `None` if it is not served.
fn media_range(entry: &str) -> Option<(Format, f32)> {
    let entry = entry.to_ascii_lowercase();
    let parameter = |wanted: &str| {
        let mut pairs = entry.split(';').filter_map(|pair| pair.split_once('='));
        let (_, value) = pairs.find(|(name, _)| name.trim() == wanted)?;
        Some(value.trim().trim_matches('"'))
    };
    let format = match (entry.split(';').next()?.trim(), parameter("version")) {
        ("application/openmetrics-text", None | Some("1.0.0")) => Format::OpenMetrics,
        ("text/plain" | "text/*" | "*/*", _) => Format::Classic,
        _ => return None,
    };
    Some((format, parameter("q").map_or(Some(1.0), |quality| quality.parse().ok())?))
}

/// The classic format names a counter's family like its series, with `_total`, and has no end
/// marker.
fn classic(page: &str) -> String {
    let mut out = String::with_capacity(page.len());
    // A family's help comes before its type, which decides the name.
    let mut help = None;
    for line in page.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            help = rest.split_once(' ').map(|(_, text)| text);
        } else if let Some((name, kind)) =
            line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' '))
        {
            let suffix = if kind == "counter" { "_total" } else { "" };
            if let Some(help) = help.take() {
                out.extend(["# HELP ", name, suffix, " ", help, "\n"]);
            }
            out.extend(["# TYPE ", name, suffix, " ", kind, "\n"]);
        } else if !line.starts_with('#') {
            out.extend([line, "\n"]);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::Format::{Classic, OpenMetrics};
    use super::*;

    #[test]
    fn openmetrics_is_served_only_to_a_client_that_prefers_it() {
        let prometheus = "application/openmetrics-text;version=1.0.0;q=0.5,\
            application/openmetrics-text;version=0.0.1;q=0.4,text/plain;version=0.0.4;q=0.3,\
            */*;q=0.2";
        for (accept, expected) in [
            (&[][..], Classic),
            (&["*/*"], Classic),
            (&["application/json"], Classic),
            (&["application/vnd.google.protobuf;q=0.7,text/plain;version=0.0.4;q=0.3"], Classic),
            (&["application/openmetrics-text;q=0"], Classic),
            (&["application/openmetrics-text;q=0.5", "text/plain"], Classic),
            (&["application/openmetrics-text; version=0.0.1,text/plain;q=0.5"], Classic),
            (&["application/openmetrics-text;q=much"], Classic),
            (&[prometheus], OpenMetrics),
            (&["text/plain;q=0.9, Application/OpenMetrics-Text; version=\"1.0.0\""], OpenMetrics),
        ] {
            assert_eq!(Format::negotiate(accept.iter().copied()), expected, "{accept:?}");
        }
    }

    #[test]
    fn the_classic_format_declares_a_counter_under_the_name_of_its_series() {
        let page = "# HELP a Calls.\n# TYPE a counter\na_total{b=\"c\"} 1\n\
                    # HELP d_total Keys.\n# TYPE d_total gauge\nd_total 2\n# EOF\n";
        let expected = "# HELP a_total Calls.\n# TYPE a_total counter\na_total{b=\"c\"} 1\n\
                        # HELP d_total Keys.\n# TYPE d_total gauge\nd_total 2\n";
        assert_eq!(Classic.convert(page.to_owned()), expected);
    }
}
