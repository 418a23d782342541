//! The declaration of a protocol's own port.

use synod_base::address;

use crate::{Endpoint, PairingError, Setting, SettingType, Settings, TypedSetting};

/// A port that is opened if its setting has addresses.
#[derive(Clone, Copy, Debug)]
pub struct Listener {
    /// Its name in start-up output and errors; unique among all protocols.
    pub name: &'static str,
    /// The addresses to bind.
    pub listen: Setting,
    /// The addresses to give to clients. A generated certificate is valid for them too.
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

    /// The addresses to bind, without names, and with the protocol's own schemes replaced.
    pub fn listen_urls(&self, settings: &Settings) -> Vec<String> {
        self.urls(&self.entries(Some(&self.listen), settings))
    }

    /// The first advertised address, in the same form.
    pub fn advertised_url(&self, settings: &Settings) -> Option<String> {
        self.advertised_urls(settings).into_iter().next()
    }

    /// All advertised addresses, in the same form.
    #[doc(hidden)]
    pub fn advertised_urls(&self, settings: &Settings) -> Vec<String> {
        self.urls(&self.entries(self.advertise.as_ref(), settings))
    }

    /// The addresses to bind, each with the one that it advertises.
    #[doc(hidden)]
    pub fn endpoints(&self, settings: &Settings) -> Result<Vec<Endpoint>, PairingError> {
        let listen = self.entries(Some(&self.listen), settings);
        Endpoint::pair(&listen, &self.entries(self.advertise.as_ref(), settings), self.schemes)
    }

    fn entries(&self, setting: Option<&Setting>, settings: &Settings) -> Vec<String> {
        let list = setting.and_then(|setting| settings.get(setting));
        address::urls(list.filter(|list| !list.is_empty()).as_slice())
    }

    /// A port that advertises nothing has no use for names, so they stay and are refused as schemes.
    fn urls(&self, entries: &[String]) -> Vec<String> {
        let url = |entry: &String| match Endpoint::parse(entry, self.schemes) {
            Endpoint { name: Some(_), .. } if self.advertise.is_none() => entry.clone(),
            endpoint => endpoint.url,
        };
        entries.iter().map(url).collect()
    }
}
