/**
 * Serves the status page, and the stream that keeps it up to date. The page is sent with its tables filled, so it can
 * be read without JavaScript. Its content security policy allows only its own script and style, by their hashes.
 */
import { hash } from 'node:crypto'
import type { Context, Hono } from 'hono'
import { compress } from 'hono/compress'
import { streamSSE } from 'hono/streaming'
import type { Failure } from '../../../protocols/errors.ts'
import { jsonText } from '../../base/text.ts'
import { type Ask, pageReader } from './page-data.ts'
import { pageHtml } from './page-html.ts'
import { changesBetween } from './page/changes.ts'
import { FIRST_LOOK, type PageData } from './page/data.ts'
import { draw } from './page/parts.ts'

/**
 * The interval at which the page's data is refreshed. All open pages share each refresh, so many pages cost little more
 * than one.
 */
const LOOK_MS = 2_000
/** The most status pages that can be open in browsers at once. Each page holds a connection. */
const READERS_MAX = 64

type Fail = (c: Context, failure: Failure) => Response

/** A page, with the extra sources that its content security policy allows. */
type Page = { readonly html: () => string } & Partial<Record<'script' | 'style' | 'image', string>>

export function servePage(
  app: Pick<Hono, 'get' | 'use'>,
  ask: Ask,
  fail: Fail,
  page: Page = { html: pageHtml },
): void {
  let html: string | undefined
  const look = shared(pageReader(ask), LOOK_MS / 2)
  // The page is compressed, which shrinks the 200 KB of tables for 300 VMs to a tenth.
  app.use('/', compress())
  app.get('/', async (c) => {
    html ??= page.html()
    const headers = { 'content-security-policy': policyOf(html, page), 'referrer-policy': 'no-referrer' }
    const data = await look()
    return c.html(data === undefined ? html : filled(html, data), 200, headers)
  })

  let readers = 0
  app.get('/live', (c) => {
    if (c.req.method === 'HEAD') return c.body(null, 200, { 'content-type': 'text/event-stream' })
    if (readers >= READERS_MAX) return fail(c, { code: 'PEER_BUSY', peer: 'this peer', what: 'open pages' })
    readers++
    return streamSSE(c, async (stream) => {
      try {
        let sent: PageData | undefined
        // Each write waits for the client, so a client on a slow link gets fewer and larger updates.
        while (!stream.aborted && !stream.closed) {
          const data = await look()
          if (data !== undefined) {
            const message =
              sent === undefined
                ? { event: 'state', data: jsonText(data) }
                : { event: 'changes', data: jsonText(changesBetween(sent, data)) }
            await stream.writeSSE(message)
            sent = data
          }
          await stream.sleep(LOOK_MS)
        }
      } finally {
        readers--
      }
    })
  })
}

export function filled(html: string, data: PageData): string {
  const parts = new Map(draw(data, { ...FIRST_LOOK, isStill: true }))
  return html.replace(/(<\w+ id="([a-z-]+)"[^>]*>)(<\/)/g, (whole, begin: string, id: string, end: string) =>
    parts.has(id) ? begin + (parts.get(id) ?? '') + end : whole,
  )
}

function policyOf(html: string, { image, script, style }: Page): string {
  const hashOf = (tag: string): string => {
    const [, text = ''] = new RegExp(`<${tag}>([\\s\\S]*?)</${tag}>`).exec(html) ?? []
    return `'sha256-${hash('sha256', text, 'base64')}'`
  }
  return [
    "default-src 'none'",
    `script-src ${hashOf('script')}${script ? ` ${script}` : ''}`,
    `style-src ${style ?? hashOf('style')}`,
    ...(image ? [`img-src ${image}`] : []),
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join('; ')
}

/** Wraps `read` so that calls within `forMs` share one result. */
function shared<T>(read: () => Promise<T>, forMs: number): () => Promise<T> {
  let last: { readonly atMs: number; readonly value: Promise<T> } | undefined
  return () => {
    if (last === undefined || performance.now() - last.atMs > forMs)
      last = { atMs: performance.now(), value: read() }
    return last.value
  }
}
