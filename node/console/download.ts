/**
 * Passes a file from a command to the browser, as fast as the browser takes it. The command offers the file, the page
 * learns of it from the state of the run, and the browser fetches `download/RUN` once.
 */
import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import type { Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { GodwitError } from '../../protocols/errors.ts'

/** How long an offer waits for the browser. The file's reader takes memory on its host meanwhile. */
const FETCH_MS = 60_000

export class Download {
  readonly #announce: (isOffered: boolean) => void
  #offer: { readonly name: string; readonly content: Readable } | undefined

  constructor(announce: (isOffered: boolean) => void) {
    this.#announce = announce
  }

  async offer(name: string, content: Readable): Promise<void> {
    // A failure before the first byte, such as a missing file, starts no download.
    if (content.errored !== null) throw content.errored
    await once(content, 'readable')
    const giveUp = (): unknown =>
      this.#offer &&
      content.destroy(new GodwitError({ code: 'TIMEOUT', what: 'the download', afterMs: FETCH_MS }))
    const timer = setTimeout(giveUp, FETCH_MS)
    this.#offer = { name, content }
    this.#announce(true)
    try {
      await finished(content)
    } finally {
      clearTimeout(timer)
      this.#withdraw()
    }
  }

  /** Returns false if no file is on offer. */
  send(response: ServerResponse): boolean {
    if (this.#offer === undefined) return false
    const { content, name } = this.#offer
    this.#withdraw()
    // The browser must never show a guest's file as a page of the console.
    response.writeHead(200, {
      'content-type': 'application/octet-stream',
      'content-disposition': `attachment; filename*=UTF-8''${Buffer.from(name).toString('hex').replaceAll(/../g, '%$&')}`,
    })
    response.once('close', () =>
      content.destroy(new GodwitError({ code: 'CANCELLED', what: 'the download' })),
    )
    // A broken connection tells the browser that the file is incomplete.
    content.once('error', () => response.destroy()).pipe(response)
    return true
  }

  #withdraw(): void {
    this.#offer = undefined
    this.#announce(false)
  }
}
