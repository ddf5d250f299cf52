/**
 * `token create --sites`: writes a token for each row of a table. When it is run again, it skips rows that have a token
 * or have joined.
 */
import { existsSync, mkdirSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { must } from '../../../protocols/outcome.ts'
import { writeWhole } from '../../../storage/files/system/durable.ts'
import { listed } from '../../base/text.ts'
import { readSiteTable } from '../../features/fleets/rules/site-table.ts'
import { isName } from '../commands/credentials.ts'
import { usage } from '../failures.ts'
import { readBytes } from '../input/text-input.ts'
import type { Session } from '../session.ts'

/** A host that needs a token. `host` is undefined if the peer is to be named after its host name. */
type Box = { readonly site: string; readonly host: string | undefined; readonly file: string }

export async function writeSiteTokens(session: Session, table: string, expiryMs: number): Promise<number> {
  const boxes = boxesIn(session, table, session.text('to') ?? '')
  const peers = await session.get('peer.list', { fresh: false })
  const pathOf = ({ file }: Box): string => resolve(session.io.cwd, file)
  const hasJoined = ({ host, site }: Box): boolean =>
    peers.some((peer) => peer.site === site && peer.name === (host ?? peer.name))
  const joined = boxes.filter(hasJoined)
  const kept = boxes.filter((box) => !hasJoined(box) && existsSync(pathOf(box)))
  const written = []
  for (const box of boxes.filter((each) => !joined.includes(each) && !kept.includes(each))) {
    const { file, host, site } = box
    mkdirSync(dirname(pathOf(box)), { recursive: true, mode: 0o700 })
    // `limited` is set only for a new site, because an existing site has its rights already.
    const limited = peers.some((peer) => peer.site === site) ? undefined : !session.has('trusted')
    const { expiresAt, id, token } = await session.get('token.create', {
      site,
      name: host,
      limited,
      expiryMs,
    })
    await writeWhole(pathOf(box), (to) => to.writeFile(`${token}\n`), 0o600)
    written.push({ site, host: host ?? null, file, id, expiresAt })
  }
  await session.showItem('site-token', written)
  if (joined.length > 0) session.note(`in the mesh already: ${listed(joined.map(({ site }) => site))}`)
  if (kept.length > 0) session.note(`left as they are: ${listed(kept.map(({ file }) => file))}`)
  return 0
}

function boxesIn({ io }: Session, table: string, folder: string): Box[] {
  const rows = must(readSiteTable(readBytes(io, table), table, new Set(['host'])))
  if (rows.length === 0) usage(`${table} has no row`)
  const seen = new Set<string>()
  return rows.map((row) => {
    const refuse = (key: string, why: string): never => {
      const { column = 1, line = 1 } = row.get(key) ?? {}
      throw new GodwitError({ code: 'SPEC_INVALID', file: table, line, column, key, why })
    }
    // Names are lower case, but spreadsheets often capitalise the first letter of a cell.
    const [site = '', host = ''] = ['name', 'host'].map((key) => row.get(key)?.text.toLowerCase())
    if (!isName(site)) refuse('name', 'must be up to 63 of a-z, 0-9 and -')
    if (host !== '' && !isName(host)) refuse('host', 'must be up to 63 of a-z, 0-9 and -')
    const file = join(folder, site, host, 'token')
    if (seen.has(file)) refuse('name', `${site} is listed twice: name its hosts in a column host`)
    seen.add(file)
    return { site, host: host || undefined, file }
  })
}
