// Sends requests to the test controls. It uses a plain socket, because HTTP mocks such as MSW and nock would intercept
// node:http and fetch, and because proxy settings must not apply.
'use strict'
const net = require('node:net')

/** Resolves to the status and the body. With HTTP/1.0, the body is not chunked, and ends with the connection. */
function send(method, url, { body = '', timeoutMs = 0 } = {}) {
  const { host, hostname, port, pathname, search } = new URL(url)
  return new Promise((resolve, reject) => {
    const socket = net.connect(port || 80, hostname.replace(/^\[|]$/g, '')).setEncoding('utf8')
    let response = ''
    socket.setTimeout(timeoutMs, () => socket.destroy())
    socket.on('data', data => { response += data }).on('error', reject).on('close', () => {
      const [, status, text] = /^HTTP\/1\.[01] (\d+).*?\r\n\r\n(.*)/s.exec(response) ?? []
      if (status) resolve({ status: Number(status), text })
      else reject(Object.assign(new Error(`No response from ${url}`), { code: 'ECONNRESET' }))
    })
    const headers = `Host: ${host}\r\nContent-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}`
    socket.write(`${method} ${pathname}${search} HTTP/1.0\r\n${headers}\r\n\r\n${body}`)
  })
}

module.exports = { send }
