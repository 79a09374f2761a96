//! Chooses the proxy for a URL from environment variables, by the rules of curl.

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;

use super::is_https;

/// Names the variable, but not its value, which may contain a password.
#[derive(Debug, thiserror::Error)]
#[error("{0} is not an HTTP proxy; write http://HOST:PORT, or list the host in NO_PROXY")]
pub struct InvalidProxy(&'static str);

/// The proxy for `url`, if it needs one.
pub fn from_environment(url: &Uri) -> Result<Option<Uri>, InvalidProxy> {
    choose(url, |name| std::env::var(name).ok())
}

/// [`Matcher::from_env`] would prefer upper case, read `HTTP_PROXY`, and bypass a proxy whose URL is invalid.
fn choose(
    url: &Uri,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Option<Uri>, InvalidProxy> {
    let first = |names: &[&'static str]| {
        let mut set = names
            .iter()
            .filter_map(|name| Some((*name, variable(name)?)));
        set.find(|(_, value)| !value.is_empty())
    };
    if first(&["no_proxy", "NO_PROXY"]).is_some_and(|(_, list)| is_listed(url, &list)) {
        return Ok(None);
    }
    let specific = if is_https(url) {
        first(&["https_proxy", "HTTPS_PROXY"])
    } else {
        first(&["http_proxy"])
    };
    let Some((name, mut proxy)) = specific.or_else(|| first(&["all_proxy", "ALL_PROXY"])) else {
        return Ok(None);
    };
    if !proxy.contains("://") {
        proxy.insert_str(0, "http://");
    }
    let proxy: Uri = proxy.parse().unwrap_or_default();
    match proxy.scheme_str() {
        Some("http" | "https") => Ok(Some(proxy)),
        _ => Err(InvalidProxy(name)),
    }
}

fn is_listed(url: &Uri, list: &str) -> bool {
    // The matcher knows only commas as separators, and neither `*.` nor brackets.
    let entries: Vec<_> = list
        .split([',', ' ', '\t'])
        .map(|entry| entry.trim_prefix("*.").replace(['[', ']'], ""))
        .collect();
    let matcher = Matcher::builder().all("any-proxy").no(entries.join(","));
    matcher.build_lossy().intercept(url).is_none()
}

#[cfg(test)]
mod tests {
    use super::{super::host, *};

    fn chosen(url: &str, environment: &str) -> Result<String, String> {
        let variable = |name: &str| {
            let mut all = environment.split(' ').filter_map(|one| one.split_once('='));
            Some(all.find(|one| one.0 == name)?.1.to_owned())
        };
        let proxy = choose(&url.parse().unwrap(), variable).map_err(|error| error.to_string())?;
        Ok(host(&proxy.unwrap_or_default()).to_owned())
    }

    #[test]
    fn the_scheme_selects_the_variable() {
        for (url, environment, proxy) in [
            ("http://a", "HTTPS_PROXY=p HTTP_PROXY=q", ""),
            ("http://a", "http_proxy=p:3128 ALL_PROXY=q", "p"),
            ("https://a", "http_proxy=p", ""),
            ("https://a", "HTTPS_PROXY=p https_proxy=http://u:x@q", "q"),
            ("https://a", "https_proxy= ALL_PROXY=p", "p"),
            ("https://a", "ALL_PROXY=socks5://p NO_PROXY=a", ""),
        ] {
            assert_eq!(chosen(url, environment).unwrap(), proxy, "{environment}");
        }
        let error = chosen("http://a", "ALL_PROXY=socks5://u:hunter2@p").unwrap_err();
        assert!(error.contains("ALL_PROXY") && !error.contains("hunter2"));
    }

    #[test]
    fn exceptions_are_domains_and_networks() {
        let list = "Example.com, .corp,,10.0.0.0/8 192.0.2.1,fd00::/8,::1,2.3,*.lan,[::3]";
        let url = |host| format!("http://{host}").parse().unwrap();
        for host in [
            "example.com.",
            "a.EXAMPLE.com",
            "corp",
            "a.corp",
            "10.9.8.7",
            "192.0.2.1",
            "[fd12::1]",
            "[::1]",
            "a.lan",
            "[::3]",
        ] {
            assert!(is_listed(&url(host), list), "{host}");
        }
        for host in ["notexample.com", "com", "11.0.0.1", "192.0.2.3", "[::2]"] {
            assert!(
                !is_listed(&url(host), list) && is_listed(&url(host), "*"),
                "{host}"
            );
        }
    }
}
