/**
 * `token create --sites`: writes a token for each row of a table. When it is run again, it skips rows that have a valid
 * token or have joined.
 */
import { existsSync, mkdirSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { findToken } from '../../../protocols/join/pasted-token.ts'
import { must } from '../../../protocols/outcome.ts'
import { writeWhole } from '../../../storage/files/system/durable.ts'
import { decodeText } from '../../base/decode-text.ts'
import { listed } from '../../base/text.ts'
import type { PeerView, TokenView } from '../../rpc/views.ts'
import { readSiteTable } from '../../features/fleets/rules/site-table.ts'
import { isName } from '../commands/credentials.ts'
import { usage } from '../failures.ts'
import { readBytes } from '../input/text-input.ts'
import type { Session } from '../session.ts'

/** A host that needs a token. `host` is undefined if the peer is to be named after its host name. */
type Box = { readonly site: string; readonly host: string | undefined; readonly file: string }

type Standing = 'joined' | 'valid' | 'missing' | Fault
type Fault =
  | Exclude<TokenView['state'], 'open'>
  | 'damaged'
  | 'of another mesh'
  | 'made for another host'
  | 'made by a removed peer'
  | 'unknown to the mesh'

export async function writeSiteTokens(session: Session, table: string, expiryMs: number): Promise<number> {
  const boxes = boxesIn(session, table, session.text('to') ?? '')
  const tokens = await session.get('token.list')
  const peers = await session.get('peer.list', { fresh: false })
  const sites = await session.get('site.list')
  const mesh = { id: (await session.get('status')).mesh, peers, tokens }
  const pathOf = ({ file }: Box): string => resolve(session.io.cwd, file)
  const standings = new Map(boxes.map((box) => [box, standingOf(session, mesh, box)]))
  const joined = boxes.filter((box) => standings.get(box) === 'joined')
  const kept = boxes.filter((box) => standings.get(box) === 'valid')
  const due = boxes.filter((box) => !joined.includes(box) && !kept.includes(box))
  const written = []
  for (const box of due) {
    const { file, host, site } = box
    mkdirSync(dirname(pathOf(box)), { recursive: true, mode: 0o700 })
    // `limited` is set only for a new site, because an existing site has its rights already.
    const limited = sites.some(({ name }) => name === site) ? undefined : !session.has('trusted')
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
  for (const [fault, dead] of Map.groupBy(due, (box) => standings.get(box)))
    if (fault !== 'missing')
      session.note(`replaced, because the token was ${fault}: ${listed(dead.map(({ file }) => file))}`)
  if (kept.length > 0) session.note(`left as they are: ${listed(kept.map(({ file }) => file))}`)
  if (kept.length > 0 && tokens.some(({ stale }) => stale))
    session.warn(['this peer is behind the mesh, so those tokens may have been used or revoked since'])
  return 0
}

type Mesh = {
  readonly id: string
  readonly peers: readonly PeerView[]
  readonly tokens: readonly TokenView[]
}

/**
 * Returns whether a box needs a token. It does not if it has `joined`, or if its file is `valid`. Any other answer but
 * `missing` says what is wrong with the file.
 */
function standingOf({ io }: Session, { id, peers, tokens }: Mesh, { file, host, site }: Box): Standing {
  const isThere = (name: string | undefined): boolean =>
    peers.some((peer) => peer.site === site && peer.name === (name ?? peer.name))
  if (isThere(host)) return 'joined'
  if (!existsSync(resolve(io.cwd, file))) return 'missing'
  const found = findToken(decodeText(readBytes(io, file)))
  if (!found.ok) return 'damaged'
  const token = found.value
  if (token.mesh !== id) return 'of another mesh'
  if (token.site !== site || token.name !== host) return 'made for another host'
  const known = tokens.find((each) => each.id === token.id)
  // The mesh forgets a token a day after it has expired, and a recovery may lose it.
  if (known === undefined) return token.expiresMs < io.nowMs() ? 'expired' : 'unknown to the mesh'
  // A box's configuration can give it another name than its row has.
  if (known.state === 'used' && isThere(known.usedBy)) return 'joined'
  if (known.state !== 'open') return known.state
  const issuers = [token, ...(token.deputies ?? [])].map(({ issuer }) => issuer)
  return peers.some((peer) => issuers.includes(peer.id)) ? 'valid' : 'made by a removed peer'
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
