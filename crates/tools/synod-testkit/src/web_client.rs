//! An HTTP client that reads pages, follows their links and submits their forms.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::{TIMEOUT, wait_for};

#[derive(Clone)]
pub struct WebClient {
    pub address: String,
    headers: BTreeMap<&'static str, String>,
}

pub struct Page {
    web_client: WebClient,
    pub status: u16,
    pub head: String,
    pub bytes: Vec<u8>,
    pub html: String,
}

impl WebClient {
    pub fn at(address: &str) -> WebClient {
        WebClient { address: address.into(), headers: [("Host", address.into())].into() }
    }

    pub fn with(&self, header: &'static str, value: &str) -> WebClient {
        let mut other = self.clone();
        other.headers.insert(header, value.into());
        other
    }

    pub fn logged_in(&self, name_and_password: &str) -> WebClient {
        self.with("Authorization", &format!("Basic {}", STANDARD.encode(name_and_password)))
    }

    pub fn get(&self, path: &str) -> Page {
        self.send("GET", path, "")
    }

    /// Loads a page until it says this.
    pub fn wait_for(&self, path: &str, words: &str) -> Page {
        wait_for(words, TIMEOUT, || Some(self.get(path)).filter(|page| page.html.contains(words)))
    }

    pub fn post(&self, path: &str, fields: &[(&str, &str)]) -> Page {
        let pairs: Vec<_> =
            fields.iter().map(|(name, value)| format!("{name}={}", encoded(value))).collect();
        self.send("POST", path, &pairs.join("&"))
    }

    /// Follows a redirection.
    pub fn send(&self, method: &str, path: &str, body: &str) -> Page {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut request = format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n");
        request.extend(self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        request += &format!("Content-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).unwrap();
        let bytes =
            answer.split_off(answer.windows(4).position(|end| end == b"\r\n\r\n").unwrap() + 4);
        let head = String::from_utf8(answer).unwrap();
        if let Some(next) = head.lines().find_map(|line| line.strip_prefix("location: ")) {
            return self.get(next);
        }
        let html = String::from_utf8_lossy(&bytes).into_owned();
        Page { web_client: self.clone(), status: head[9..12].parse().unwrap(), head, bytes, html }
    }

    /// Every page of the console that links lead to, by address.
    pub fn walk(&self) -> BTreeMap<String, Page> {
        let (mut seen, mut ahead) = (BTreeMap::new(), vec!["/".to_owned()]);
        while let Some(path) = ahead.pop() {
            seen.entry(path).or_insert_with_key(|path| {
                let page = self.get(path);
                let is_page =
                    |to: &String| to.starts_with("/console/") && !to.contains("/download");
                ahead.extend(page.all("href").filter(is_page).filter(|to| !to.ends_with(".css")));
                page
            });
        }
        seen
    }
}

impl Page {
    #[track_caller]
    pub fn is(self, status: u16) -> Page {
        assert_eq!(self.status, status, "{}", self.html);
        self
    }

    #[track_caller]
    pub fn assert_contains(self, words: &str) -> Page {
        assert!(self.html.contains(words), "no {words} in {}", self.html);
        self
    }

    #[track_caller]
    pub fn assert_lacks(self, words: &str) -> Page {
        assert!(!self.html.contains(words), "{words} in {}", self.html);
        self
    }

    /// Only the row of a table that has these words.
    #[track_caller]
    pub fn row(self, words: &str) -> Page {
        let page = self.assert_contains(words);
        let html = page.html.split("<tr>").skip(2).find(|row| row.contains(words)).unwrap();
        Page { html: html.split("</tr>").next().unwrap().to_owned(), ..page }
    }

    #[track_caller]
    pub fn follow(&self, label: &str) -> Page {
        self.web_client.get(&self.before(&format!(">{label}<"), "href"))
    }

    #[track_caller]
    pub fn press(&self, label: &str, fields: &[(&str, &str)]) -> Page {
        self.web_client.post(&self.before(&format!(">{label}</button>"), "action"), fields)
    }

    /// The values of an attribute.
    pub fn all(&self, attribute: &str) -> impl Iterator<Item = String> {
        values(&self.html, attribute).into_iter()
    }

    #[track_caller]
    fn before(&self, words: &str, attribute: &str) -> String {
        let Some(end) = self.html.find(words) else { panic!("no {words} in {}", self.html) };
        values(&self.html[..end], attribute).pop().unwrap()
    }
}

fn values(html: &str, attribute: &str) -> Vec<String> {
    let value = |rest: &str| rest.split('\'').next().unwrap().replace("&amp;", "&");
    html.split(&format!(" {attribute}='")).skip(1).map(value).collect()
}

pub fn encoded(text: &str) -> String {
    let one = |byte: u8| match byte {
        b' ' => "+".to_owned(),
        b'a'..=b'z' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(one).collect()
}
