/// Options for a listening socket; accepted connections inherit the buffer sizes. `None` leaves the size to the kernel,
/// which adapts it to each connection.
#[derive(Clone, Copy, Debug, Default)]
pub struct SocketOptions {
    /// Maximum number of connections that wait to be accepted.
    pub backlog: u32,
    pub send_buffer: Option<u32>,
    pub receive_buffer: Option<u32>,
}
