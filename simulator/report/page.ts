/** What the pages of all reports have in common. */
import { html, type Hole, Markup, put } from '../../node/endpoints/status/page/markup.ts'

/**
 * Wraps a body in an HTML page. Its content security policy keeps the page from loading or running anything, whatever a
 * site is called.
 * @param style The text of look.css and report.css.
 */
export function page(title: string, style: string, body: Markup): string {
  return put(
    html`<!doctype html>
      <html lang="en">
        <head>
          <meta charset="utf-8" />
          <meta name="viewport" content="width=device-width, initial-scale=1" />
          <meta name="color-scheme" content="light dark" />
          <meta
            http-equiv="content-security-policy"
            content="default-src 'none'; style-src 'unsafe-inline'"
          />
          <title>${title}</title>
          <style>
            ${new Markup(style)}
          </style>
        </head>
        <body class="report">
          ${body}
        </body>
      </html> `,
  )
}

export const section = (id: string, title: Hole, body: Hole): Markup =>
  html`<section id="${id}" aria-labelledby="${id}-title">
    <h2 id="${id}-title">${title}</h2>
    ${body}
  </section>`

/** Escapes a text for HTML and keeps its line breaks. */
export const linesOf = (text: string): Markup =>
  new Markup(
    text
      .replace(/^\ufeff/, '')
      .trimEnd()
      .split(/\r?\n/)
      .map((line) => put(line.replaceAll('\t', '  ')))
      .join('\n'),
  )
