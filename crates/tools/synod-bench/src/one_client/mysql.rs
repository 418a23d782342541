//! A blocking MySQL connection for statements as text.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;

use anyhow::{Result, ensure};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use synod_mysql_wire::{Greeting, Login, capability, is_eof};

use crate::sql::deployment::SHARDED;
use crate::sql::endpoint::{PASSWORD, USER};

pub struct Connection(BufReader<TcpStream>);

impl Connection {
    pub fn log_in(socket: TcpStream) -> Result<Self> {
        let mut connection = Connection(BufReader::new(socket));
        let nonce = Greeting::decode(&connection.receive()?)?.nonce;
        let sha1 = |bytes: &[u8]| digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes).as_ref().to_vec();
        let hash = sha1(PASSWORD.as_bytes());
        let mask = sha1(&[nonce.to_vec(), sha1(&hash)].concat());
        let login = Login {
            capabilities: capability::COMMON,
            collation: UTF8MB4_GENERAL_CI,
            user: USER.into(),
            auth_response: hash.iter().zip(mask).map(|(hash, mask)| hash ^ mask).collect(),
            database: SHARDED.into(),
            plugin: "mysql_native_password".into(),
            client_name: None,
        };
        connection.send(1, &login.encode())?;
        ensure!(connection.receive()?.starts_with(&[OK]), "the server asks for another login");
        Ok(connection)
    }

    /// Returns the number of rows in the result.
    pub fn query(&mut self, sql: &str) -> Result<usize> {
        self.send(0, &[&[COM_QUERY], sql.as_bytes()].concat())?;
        if self.receive()?.starts_with(&[OK]) {
            return Ok(0);
        }
        let _columns = self.count_until_eof()?;
        self.count_until_eof()
    }

    fn count_until_eof(&mut self) -> Result<usize> {
        let mut count = 0;
        while !is_eof(&self.receive()?) {
            count += 1;
        }
        Ok(count)
    }

    fn send(&mut self, sequence: u8, payload: &[u8]) -> Result<()> {
        let mut header = (payload.len() as u32).to_le_bytes();
        header[3] = sequence;
        Ok(self.0.get_mut().write_all(&[&header[..], payload].concat())?)
    }

    fn receive(&mut self) -> Result<Vec<u8>> {
        let mut header = [0; 4];
        self.0.read_exact(&mut header)?;
        header[3] = 0;
        let mut payload = vec![0; u32::from_le_bytes(header) as usize];
        self.0.read_exact(&mut payload)?;
        ensure!(!payload.starts_with(&[ERROR]), "{}", String::from_utf8_lossy(&payload));
        Ok(payload)
    }
}

const COM_QUERY: u8 = 3;
const OK: u8 = 0;
const ERROR: u8 = 0xff;
const UTF8MB4_GENERAL_CI: u8 = 45;
