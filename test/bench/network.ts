/** Networks between three sites, two of them behind NAT (test/lab/sites.ts): what a move costs a client, and what a tunnel does. */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { findMeans } from '../lab/link.ts'
import { openSites, type Sites, type SitesOptions, SUBNET } from '../lab/sites.ts'
import { type Bench, lower, type Options, type Row } from './bench.ts'
import { moves } from './network/moves.ts'
import { names } from './network/names.ts'
import { tunnel } from './network/tunnel.ts'

const CASES: Readonly<Record<string, (options: Options) => Promise<Row[]>>> = {
  move: (options) => inSites({}, (sites) => moves(sites, options)),
  direct: (options) => inSites({}, (sites) => tunnel(sites, 'direct', options)),
  relayed: (options) =>
    inSites({ harbour: 'ports-random', hill: 'ports-random' }, (sites) => tunnel(sites, 'relayed', options)),
  mesh: (options) => inSites({ hill: 'udp-blocked' }, (sites) => tunnel(sites, 'mesh', options)),
  service: (options) => inSites({}, (sites) => names(sites, options)),
  async idle({ quick }) {
    const { addedIdleGB } = await import('./network/idle-traffic.ts')
    const count = quick ? 20 : 200
    return [
      lower(`idle, ${count} simulated sites`, 'idle_gb_month', addedIdleGB(count), 'GB', {
        must: 0.1,
        aim: 0.02,
      }),
    ]
  },
}

export const network: Bench = async (options) => {
  // Each case forms a mesh and boots guests, so a minute has room for one.
  const only = options.only ?? (options.quick ? 'move' : '')
  const chosen = Object.entries(CASES).filter(([name]) => name.startsWith(only))
  const { kind, why } = findMeans()
  if (chosen.some(([name]) => name !== 'idle')) {
    if (kind === 'loopback') return { rows: [], note: `only --case idle runs here: ${why}`, impossible: true }
    execFileSync(process.execPath, [join(import.meta.dirname, '../../node/setup.mjs'), '--long'])
  }
  const rows: Row[] = []
  for (const [name, run] of chosen) {
    options.print(name)
    rows.push(...(await run(options)))
  }
  const cases = `${chosen.length} of the cases ${Object.keys(CASES).join(', ')}`
  return { rows, note: `netns+${kind}, 40 ms, Linux guests under TCG; ${cases}` }
}

async function inSites(options: SitesOptions, measure: (sites: Sites) => Promise<Row[]>): Promise<Row[]> {
  const sites = await openSites({ rateMbit: 100, ...options })
  try {
    await sites.godwit('tower', `network create shop --subnet ${SUBNET}`)
    return await measure(sites)
  } finally {
    await sites.close()
  }
}
