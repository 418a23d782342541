//! The declaration of a protocol's own port.

use synod_base::address;

use crate::{Setting, SettingType, Settings, TypedSetting};

/// A port that is opened if its setting has addresses.
#[derive(Clone, Copy, Debug)]
pub struct Listener {
    /// Its name in start-up output and errors; unique among all protocols.
    pub name: &'static str,
    /// The addresses to bind.
    pub listen: Setting,
    /// The address to give to clients. A generated certificate is valid for it too.
    pub advertise: Option<Setting>,
    /// The protocol's own URL schemes, each with the one that it stands for: `http` or `https`.
    pub schemes: &'static [(&'static str, &'static str)],
    pub transport: Transport,
    pub security: Security,
    /// `None` if `synod up` does not open it.
    pub default_port: Option<DefaultPort>,
}

/// The sockets that are bound for each address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Tcp,
    /// Both on the same port number.
    TcpAndUdp,
}

/// What an address requires if other machines can reach it.
#[derive(Clone, Copy, Debug)]
pub enum Security {
    /// TLS with the client port's certificate, or `--insecure`.
    ClientTls,
    /// The switch `allow_remote`, because the protocol has no TLS; the refusal quotes `risk`. Only for
    /// read-only protocols: a node whose other ports are on loopback still lets jobs run programs.
    Plaintext { allow_remote: Setting, risk: &'static str },
}

/// The loopback port that `synod up` opens if it is free. If client certificates are required, a
/// plaintext listener is opened only when its flag is given.
#[derive(Clone, Copy, Debug)]
pub struct DefaultPort {
    /// The flag that changes it, without `--`.
    pub flag: &'static str,
    pub help: &'static str,
    /// The first node's port.
    pub port: u16,
    /// Otherwise only the first node listens.
    pub on_every_node: bool,
}

impl Listener {
    /// A TCP port that follows the TLS rules of the client port. `flag` takes its addresses.
    pub const fn new(name: &'static str, flag: &'static str, help: &'static str) -> Self {
        Listener {
            name,
            listen: TypedSetting::new(flag, SettingType::ADDRESSES, help).untyped(),
            advertise: None,
            schemes: &[],
            transport: Transport::Tcp,
            security: Security::ClientTls,
            default_port: None,
        }
    }

    /// Its `listen` setting, with the type.
    pub const fn addresses(&self) -> TypedSetting<Vec<String>> {
        TypedSetting::new(self.listen.name, SettingType::ADDRESSES, self.listen.help)
    }

    /// Whether it follows the TLS rules of the client port.
    pub fn uses_client_tls(&self) -> bool {
        matches!(self.security, Security::ClientTls)
    }

    /// The addresses to bind, with the protocol's own schemes replaced.
    pub fn listen_urls(&self, settings: &Settings) -> Vec<String> {
        let lists = settings.value(&self.addresses()).unwrap_or_default();
        address::urls(&lists).iter().map(|url| self.with_http_scheme(url)).collect()
    }

    /// The advertised address, with the protocol's own scheme replaced.
    pub fn advertised_url(&self, settings: &Settings) -> Option<String> {
        Some(self.with_http_scheme(settings.get(self.advertise.as_ref()?)?))
    }

    fn with_http_scheme(&self, url: &str) -> String {
        let replaced = url.split_once("://").and_then(|(scheme, rest)| {
            let (_, http) =
                self.schemes.iter().find(|(own, _)| scheme.eq_ignore_ascii_case(own))?;
            Some(format!("{http}://{rest}"))
        });
        replaced.unwrap_or_else(|| url.to_owned())
    }
}
