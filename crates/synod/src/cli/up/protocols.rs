//! The flags of `synod up` that come from declarations, and each node's settings that follow from them.

use std::collections::BTreeMap;

use clap::{Arg, ArgMatches, Args, Command, Error, FromArgMatches, value_parser};
use synod::server::PROTOCOLS;
use synod::server::protocol::{DefaultPort, Listener, Setting, Settings};
use synod_server::flags::{declared, flag, is_for_certificates, read};
use synod_server::settings::{
    CLIENT_CA, CONSENSUS, PARTITION_THREADS, S3_ACCESS_KEY, S3_BUCKETS, S3_SECRET_KEY,
};

use super::{HIGHEST_PORT, PORT_STEP};

#[derive(Debug, Default)]
pub struct UpProtocolFlags {
    /// The ports that were given, by flag.
    ports: BTreeMap<&'static str, u16>,
    /// The same for all nodes.
    pub settings: Settings,
}

impl UpProtocolFlags {
    /// Nodes are numbered from 1.
    pub fn of_node(&self, number: u16) -> Settings {
        let mut settings = self.settings.clone();
        let requires_certificates = settings.value(&CLIENT_CA).is_some();
        for (listener, default) in listeners().filter(|(_, port)| port.on_every_node || number == 1)
        {
            let opens_by_default = listener.uses_client_tls() || !requires_certificates;
            let given = self.ports.get(default.flag).copied();
            let port = match given.or(opens_by_default.then_some(default.port)) {
                None => continue,
                Some(0) => 0,
                Some(first) => first + PORT_STEP * (number - 1),
            };
            let address = format!("127.0.0.1:{port}");
            settings.set(&listener.listen, &address).expect("a listener accepts any address");
        }
        settings
    }

    /// For a single node that opens every port: the given one, or else a free one.
    pub fn with_free_ports(&self) -> Settings {
        let free = listeners().map(|(_, port)| (port.flag, 0));
        let ports = free.chain(self.ports.clone()).collect();
        UpProtocolFlags { ports, settings: self.settings.clone() }.of_node(1)
    }
}

impl Args for UpProtocolFlags {
    fn augment_args(command: Command) -> Command {
        let ports = listeners().map(|(_, port)| {
            let highest = if port.on_every_node { HIGHEST_PORT } else { u16::MAX };
            let parser = value_parser!(u16).range(..=i64::from(highest));
            Arg::new(port.flag)
                .long(port.flag)
                .value_name("PORT")
                .help(port.help)
                .value_parser(parser)
        });
        let settings = shared().map(|it| {
            let flag = flag(it).help(it.up_help.unwrap_or(it.help));
            // The command's variables describe a node without TLS.
            flag.conflicts_with_all(is_for_certificates(it).then_some("command"))
        });
        command.args(ports).args(settings)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for UpProtocolFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let ports = listeners()
            .filter_map(|(_, port)| Some((port.flag, *matches.get_one::<u16>(port.flag)?)));
        let settings = read(matches, shared())?;
        Ok(UpProtocolFlags { ports: ports.collect(), settings })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Self::from_arg_matches(matches).map(|flags| *self = flags)
    }
}

/// The settings that are passed on to every node.
fn shared() -> impl Iterator<Item = &'static Setting> {
    let with_same_help = [
        CONSENSUS.untyped().name,
        PARTITION_THREADS.untyped().name,
        S3_ACCESS_KEY.untyped().name,
        S3_SECRET_KEY.untyped().name,
        S3_BUCKETS.untyped().name,
    ];
    declared(PROTOCOLS).filter(move |it| {
        it.up_help.is_some() || with_same_help.contains(&it.name) || is_for_certificates(it)
    })
}

/// The ports that `synod up` opens, beside the client and peer ports.
pub fn listeners() -> impl Iterator<Item = (&'static Listener, DefaultPort)> {
    let all = PROTOCOLS.iter().flat_map(|protocol| protocol.listeners);
    all.filter_map(|listener| Some((listener, listener.default_port?)))
}
