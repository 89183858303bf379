//! Uninhabited stand-ins for the TLS types, for builds without the `tls` feature.

use std::io;
use std::io::IoSlice;

use mio::net::TcpStream;

use crate::outputs::transport::tls::{Material, TlsError, Verification};

#[derive(Clone, Debug)]
pub enum Connector {}

#[derive(Debug)]
pub enum Session {}

impl Connector {
    pub fn new(_material: &Material, _verification: Verification) -> Result<Self, TlsError> {
        Err(TlsError::NotBuilt)
    }

    pub fn start(&self, _server_name: &str) -> Result<Session, TlsError> {
        match *self {}
    }
}

impl Session {
    pub fn handshake(&mut self, _stream: &TcpStream) -> io::Result<bool> {
        match *self {}
    }

    pub fn send(
        &mut self,
        _stream: &TcpStream,
        _pieces: &[IoSlice<'_>],
    ) -> io::Result<Option<usize>> {
        match *self {}
    }

    pub fn receive(
        &mut self,
        _stream: &TcpStream,
        _buffer: &mut [u8],
    ) -> io::Result<Option<usize>> {
        match *self {}
    }

    pub fn has_unwritten(&self) -> bool {
        match *self {}
    }

    pub fn flush(&mut self, _stream: &TcpStream) -> io::Result<bool> {
        match *self {}
    }

    pub fn close(&mut self, _stream: &TcpStream) -> io::Result<bool> {
        match *self {}
    }
}
