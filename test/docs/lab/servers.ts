/**
 * The servers that the hosts of a page take for the Internet: the catalog's mirror, a registry, receivers of webhooks and a mail
 * server. They have their usual names, and a certificate that only those hosts trust. They listen in the sandbox's own network.
 */
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer as createWebServer } from 'node:https'
import { createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { TLSSocket } from 'node:tls'
import { Mirror } from '../../lab/mirror.ts'
import { run } from '../../lab/namespaces.ts'
import { nginxImage } from './downloads.ts'

export const SERVERS_ADDRESS = '203.0.113.1'
export const DOMAINS = ['cloud.debian.org', 'docker.io', 'example.com', 'example.org', 'ntfy.sh']

const REGISTRY = 'registry-1.docker.io/v2/'
const SMTP_ANSWERS: Readonly<Record<string, string>> = {
  EHLO: '250-mail.example.com\r\n250-STARTTLS\r\n250 AUTH PLAIN',
  STARTTLS: '220 go on',
  AUTH: '235 welcome',
  DATA: '354 go on',
  QUIT: '221 bye',
}

export class Servers {
  readonly mirror = new Mirror()
  readonly #tls = { key: '', cert: '' }

  /** Writes certificate.pem to the folder. */
  async open(folder: string): Promise<void> {
    const names = DOMAINS.map((domain) => `DNS:${domain},DNS:*.${domain}`).join()
    const certificate = join(folder, 'certificate.pem')
    this.#tls.key = await run([
      `ip addr add ${SERVERS_ADDRESS} dev lo`,
      `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=lab \\`,
      `  -addext 'subjectAltName=${names}' -keyout - -out '${certificate}'`,
    ])
    this.#tls.cert = readFileSync(certificate, 'utf8')
    const server = createWebServer(this.#tls, (request, response) => this.#answer(request, response))
    await once(server.listen(443, SERVERS_ADDRESS), 'listening')
  }

  /** Serves nginx under every tag. */
  async openRegistry(): Promise<void> {
    const image = await nginxImage()
    const blobs = join(image, 'blobs/sha256')
    const [manifest = ''] = /[0-9a-f]{64}/.exec(readFileSync(join(image, 'index.json'), 'utf8')) ?? []
    const { files } = this.mirror
    files.set(REGISTRY, '{}')
    files.set(`${REGISTRY}library/nginx/manifests/`, { file: join(blobs, manifest) })
    for (const name of readdirSync(blobs))
      files.set(`${REGISTRY}library/nginx/blobs/sha256:${name}`, { file: join(blobs, name) })
  }

  /** Accepts every login and every mail. */
  async openMail(): Promise<void> {
    for (const port of [25, 465, 587]) {
      const server = createServer((plain) => {
        const socket = port === 465 ? this.#encrypted(plain) : plain
        socket.write('220 mail.example.com\r\n')
        this.#receiveMail(socket)
      })
      await once(server.listen(port, SERVERS_ADDRESS), 'listening')
    }
  }

  #answer({ headers, method, url = '' }: IncomingMessage, response: ServerResponse): void {
    if (method === 'POST') return void response.end('ok')
    const path = url.replace(/(?<=\/manifests\/).+/, '')
    if (path !== url) response.setHeader('content-type', 'application/vnd.oci.image.manifest.v1+json')
    this.mirror.answer(`${headers.host}${path}`, response)
  }

  #receiveMail(socket: Socket): void {
    let verb = ''
    const lines = createInterface(socket).on('error', () => socket.destroy())
    lines.on('line', (line) => {
      if (verb === 'DATA' && line !== '.') return
      verb = line.split(' ')[0] ?? ''
      socket.write(`${SMTP_ANSWERS[verb] ?? '250 ok'}\r\n`)
      if (verb === 'STARTTLS') this.#receiveMail(this.#encrypted(socket))
    })
  }

  #encrypted(socket: Socket): Socket {
    return new TLSSocket(socket, { ...this.#tls, isServer: true })
  }
}
