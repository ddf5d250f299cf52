/**
 * Serves the GET routes of the console, behind the gate.
 *
 *   /       the page              /live            the state of the mesh, and then its changes
 *   /lib/…  noVNC and xterm.js    /read/OPERATION  one of the listed operations
 *   /setup  forms and rights
 */
import { type Context, Hono } from 'hono'
import { compress } from 'hono/compress'
import { getMimeType } from 'hono/utils/mime'
import { describeFailure } from '../../protocols/errors.ts'
import { serveLive } from '../endpoints/status/live-route.ts'
import { envelopeOf, unless } from '../cli/failures.ts'
import type { Session } from '../cli/session.ts'
import { checkRepository } from './guards.ts'
import { libraryFile } from './libraries.ts'
import { type Live, liveOf } from './model/live.ts'
import { type ReadName, READS } from './model/actions.ts'
import type { Runs } from './runs.ts'
import { readSetup } from './setup.ts'
import { uiFiles } from './ui-files.ts'

/** The Content Security Policy. xterm.js writes inline style elements, and noVNC draws cursors and tiles from data URLs. */
const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self' 'unsafe-inline'",
  'img-src data: blob:',
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
].join('; ')

/** These reads list a repository, measure a disk, or wait for every site. */
const SLOW_READS: ReadonlySet<ReadName> = new Set([
  'backup.list',
  'deleted.list',
  'df',
  'volume.list',
  'job.list-all',
])
const SLOW_READ_MS = 4 * 60_000

/** An older peer refuses an unknown operation with UNSUPPORTED, and an unknown parameter with USAGE. */
const LASTING_CODES: ReadonlySet<string> = new Set(['USAGE', 'UNSUPPORTED', 'NOT_ALLOWED', 'ROLE_NEEDED'])

const FILES = new Map(Object.entries(uiFiles()))

export function routesOf(session: Session, runs: Runs): Hono {
  const app = new Hono()
  let reported = ''
  // The page says that a peer is silent. A bug would look the same there, so it is printed, once.
  const reportBug = (error: unknown): undefined => {
    const { code, message } = envelopeOf(error, '')
    if (code !== 'INTERNAL' || message === reported) return
    reported = message
    session.note(`warning: the state of the mesh cannot be shown: ${message}`)
  }
  serveLive(
    app,
    () => readLive(session).catch(reportBug),
    (c, failure) => c.text(describeFailure(failure), 503),
  )
  // The browser may be at the other end of a slow SSH connection.
  app.use(compress())
  app.get('/lib/*', async (c) => {
    const text = await libraryFile(c.req.path.slice('/lib/'.length))
    return text === undefined ? c.notFound() : c.body(text, 200, { 'content-type': 'text/javascript' })
  })
  app.get('/setup', (c) => answer(c, readSetup(session, runs.taskIds)))
  for (const method of READS)
    app.get(`/read/${method}`, (c) => answer(c, read(session, method, c.req.query('params'))))
  app.get('/:name?', (c) => {
    const name = c.req.param('name') ?? 'index.html'
    const text = FILES.get(name)
    const headers = { 'content-type': getMimeType(name) ?? '', 'content-security-policy': POLICY }
    return text === undefined ? c.notFound() : c.body(text, 200, headers)
  })
  return app
}

/** @throws GodwitError if a list cannot be read. The page then keeps its last state, and says how old that is. */
async function readLive(session: Session): Promise<Live> {
  const [{ asOf, value: status }, sites, peers, vms, jobs, links = [], fleets] = await Promise.all([
    session.ask('status', {}),
    session.get('site.list'),
    session.get('peer.list'),
    session.get('vm.list'),
    session.get('job.list'),
    // An operator of one site or project may not read the links.
    unless(['NOT_ALLOWED'], session.get('links')),
    session.get('fleet.list'),
  ])
  return liveOf({ status, sites, peers, vms, jobs, links, fleets }, Date.parse(asOf))
}

async function read(session: Session, method: ReadName, text = '{}'): Promise<unknown> {
  const params = JSON.parse(text) as { path?: unknown }
  if (method === 'backup.list') await checkRepository(session, params.path)
  return session.get(method, params, SLOW_READS.has(method) ? SLOW_READ_MS : undefined)
}

/** A refusal of the peer is an ordinary answer, which the page shows in place of the data. */
const answer = (c: Context, reading: Promise<unknown>): Promise<Response> =>
  reading.then(
    (value) => c.json({ value }),
    (error: unknown) => {
      const { code, message } = envelopeOf(error, '')
      return c.json({ error: message, isLasting: LASTING_CODES.has(code) })
    },
  )
