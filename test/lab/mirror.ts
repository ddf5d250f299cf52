/** A web server on loopback that has the files of the catalog where their makers have them. */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { createReadStream, statSync, writeFileSync } from 'node:fs'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { pipeline } from 'node:stream/promises'

const MAKERS = [
  'cloud.debian.org',
  'cloud-images.ubuntu.com',
  'dl-cdn.alpinelinux.org',
  'repo.almalinux.org',
  'download.fedoraproject.org',
]

export class Mirror {
  /** By `host/path`: a text, or a file. */
  readonly files = new Map<string, string | { readonly file: string }>()
  readonly asked: string[] = []
  readonly #server = createServer(({ url = '' }, response) => this.answer(url.slice(1), response))

  /** Answers a request for `host/path`. */
  answer(path: string, response: ServerResponse): void {
    this.asked.push(path)
    const found = this.files.get(path)
    if (found === undefined) return void response.writeHead(404).end()
    if (typeof found === 'string') return void response.end(found)
    response.writeHead(200, { 'content-length': statSync(found.file).size })
    pipeline(createReadStream(found.file), response).catch(() => {})
  }

  /** Writes a catalog that leads all makers here. */
  async open(catalog: string): Promise<void> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    writeFileSync(
      catalog,
      `mirrors:\n${MAKERS.map((host) => `  https://${host}: ${this.url}/${host}/\n`).join('')}`,
    )
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  async holdAsDebian(file: string, version = '13', suite = 'trixie'): Promise<void> {
    const folder = `cloud.debian.org/images/cloud/${suite}/latest`
    const name = `debian-${version}-generic-amd64.qcow2`
    const hash = createHash('sha512')
    await pipeline(createReadStream(file), hash)
    this.files.set(`${folder}/${name}`, { file })
    this.files.set(`${folder}/SHA512SUMS`, `${(hash.read() as Buffer).toString('hex')}  ${name}\n`)
  }

  close(): void {
    this.#server.close().closeAllConnections()
  }
}
