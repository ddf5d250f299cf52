/**
 * Serves the status page, and the stream that keeps it up to date. The page is sent with its tables filled, so it can
 * be read without JavaScript. Its content security policy allows only its own script and style, by their hashes.
 */
import { hash } from 'node:crypto'
import type { Hono } from 'hono'
import { compress } from 'hono/compress'
import { type Fail, serveLive } from './live-route.ts'
import { type Ask, pageReader } from './page-data.ts'
import { pageHtml } from './page-html.ts'
import { FIRST_LOOK, type PageData } from './page/data.ts'
import { draw } from './page/parts.ts'

export function servePage(app: Pick<Hono, 'get' | 'use'>, ask: Ask, fail: Fail): void {
  let html: string | undefined
  const look = serveLive(app, pageReader(ask), fail)
  // The page is compressed, which shrinks the 200 KB of tables for 300 VMs to a tenth.
  app.use('/', compress())
  app.get('/', async (c) => {
    html ??= pageHtml()
    const headers = { 'content-security-policy': policyOf(html), 'referrer-policy': 'no-referrer' }
    const data = await look()
    return c.html(data === undefined ? html : filled(html, data), 200, headers)
  })
}

export function filled(html: string, data: PageData): string {
  const parts = new Map(draw(data, { ...FIRST_LOOK, isStill: true }))
  return html.replace(/(<\w+ id="([a-z-]+)"[^>]*>)(<\/)/g, (whole, begin: string, id: string, end: string) =>
    parts.has(id) ? begin + (parts.get(id) ?? '') + end : whole,
  )
}

function policyOf(html: string): string {
  const hashOf = (tag: string): string => {
    const [, text = ''] = new RegExp(`<${tag}>([\\s\\S]*?)</${tag}>`).exec(html) ?? []
    return `'sha256-${hash('sha256', text, 'base64')}'`
  }
  return [
    "default-src 'none'",
    `script-src ${hashOf('script')}`,
    `style-src ${hashOf('style')}`,
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join('; ')
}
