/**
 * `names.json` in the data folder: names for shell completion. Completion reads this file instead of asking the peer, because it
 * has a tenth of a second, and must work while the peer is down.
 */
import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Answer, Method } from '../../rpc/operations.ts'
import type { Peer } from './peer.ts'

const NOUNS = ['peer', 'site', 'vm', 'image', 'job', 'token', 'group', 'project', 'network'] as const
export type Noun = (typeof NOUNS)[number]
export type Names = Readonly<Record<Noun, readonly string[]>>

const REFRESH_MS = 5_000
/** For a new mesh, whose first names exist shortly after the peer is ready. */
const SOON_MS = 1_000
const NAMES_MAX = 2_000
const FILE_BYTES_MAX = 2 * 1024 * 1024

export const namesFile = (dataDir: string): string => join(dataDir, 'names.json')

/** Updates the file until `stop`. Failed writes are ignored: only completion depends on them. */
export function keepNames(peer: Peer, dataDir: string): { stop(): void } {
  const images: Images = { names: [], after: undefined }
  let written = ''
  const refresh = async (): Promise<void> => {
    const text = JSON.stringify(await gather(peer, images))
    if (text !== written && write(namesFile(dataDir), text)) written = text
  }
  const timers = [setTimeout(() => void refresh(), SOON_MS), setInterval(() => void refresh(), REFRESH_MS)]
  for (const timer of timers) timer.unref()
  void refresh()
  return { stop: () => timers.forEach((timer) => clearInterval(timer)) }
}

/** Undefined without a valid file. */
export function readNames(dataDir: string): Names | undefined {
  try {
    const text = readFileSync(namesFile(dataDir), 'utf8')
    if (text.length > FILE_BYTES_MAX) return undefined
    const value = JSON.parse(text) as Partial<Record<Noun, unknown>> | null
    const list = (noun: Noun): string[] => {
      const names: unknown = value?.[noun]
      return Array.isArray(names) ? names.filter((name) => typeof name === 'string') : []
    }
    return byNoun(list)
  } catch {
    return undefined
  }
}

/** Listing images counts their chunks, so it is repeated only after an import. */
type Images = { names: string[]; after: string | undefined }

async function gather(peer: Peer, images: Images): Promise<Names> {
  const list = <M extends Method & `${string}.list`>(method: M): Promise<Answer<M>> =>
    new Promise((resolve) =>
      peer.ask(method, {}, (outcome) => resolve((outcome.ok ? outcome.value : []) as Answer<M>)),
    )
  const sites = await list('site.list')
  const own = sites.find(({ self }) => self)?.name
  const vms = await list('vm.list')
  const jobs = await list('job.list')
  const imports = jobs.filter(({ kind, state }) => kind === 'image-import' && state === 'done')
  const after = imports.map(({ id }) => id).join()
  if (images.after !== after) {
    images.names = (await list('image.list')).map(({ name }) => name)
    images.after = after
  }
  const peers = await list('peer.list')
  const named = Map.groupBy(peers, ({ name }) => name)
  const names = {
    peer: peers.map(({ name, site }) =>
      site === own || named.get(name)?.length === 1 ? name : `${site}/${name}`,
    ),
    site: sites.map(({ name }) => name),
    group: ['mesh', ...sites.map(({ name }) => `site/${name}`)],
    // A name without a site means this site.
    vm: vms.map(({ name, site }) => (site === own ? name : `${site}/${name}`)),
    project: (await list('project.list')).map(({ name }) => name),
    network: (await list('network.list')).map(({ name }) => name),
    image: images.names,
    job: jobs.map(({ id }) => id),
    token: (await list('token.list')).flatMap(({ id, state }) => (state === 'open' ? [id] : [])),
  }
  return byNoun((noun) => names[noun].slice(0, NAMES_MAX))
}

const byNoun = (list: (noun: Noun) => readonly string[]): Names =>
  Object.fromEntries(NOUNS.map((noun) => [noun, list(noun)])) as Names

function write(file: string, text: string): boolean {
  try {
    writeFileSync(`${file}.new`, text, { mode: 0o644 })
    renameSync(`${file}.new`, file)
    return true
  } catch {
    return false
  }
}
