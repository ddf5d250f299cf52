/** `containers`: what an image and its updates cost between two sites, and what it costs to run one. */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { Mesh, must, type Peer } from '../e2e/support.ts'
import { built } from '../guest/server-image.ts'
import { type Lab, openLab } from '../lab/lab.ts'
import { type Bench, lower, type Options, type Row } from './bench.ts'
import { RUN_CASES, runRows } from './container-runs.ts'

/** The tags of test/guest/container-updates.sh, in the order of their pulls. */
const VERSIONS = [
  { tag: 'first', name: 'bytes of a first pull', must: 1.1, aim: 1 },
  { tag: 'rebuilt', name: 'bytes of a rebuilt layer', must: 0.05, aim: 0.01 },
  { tag: 'patched', name: 'bytes of a security update', must: 0.3, aim: 0.15 },
]
const LINK = { rateMbit: 20, rttMs: 40 }
const COMMAND_MS = 600_000

export const containers: Bench = async (options) => {
  if (process.getuid?.() !== 0) return { rows: [], note: 'containers need root', impossible: true }
  execFileSync(process.execPath, [join(import.meta.dirname, '../../node/setup.mjs'), '--long'], {
    stdio: ['ignore', 2, 2],
  })
  options.print('building Debian with nginx and Python, unless it is cached')
  const archive = await built('container-updates', 'tar')
  const rows: Row[] = []
  if (VERSIONS.some(({ name }) => name.startsWith(options.only ?? ''))) {
    const lab = await openLab({
      ...LINK,
      sites: ['harbour', 'hill'].map((name) => ({ name, peers: [name] })),
    })
    if (lab.link === 'loopback') return { rows, note: lab.why, impossible: true }
    const mesh = new Mesh()
    try {
      rows.push(...(await byteRows(lab, mesh, archive, options)))
    } finally {
      await mesh.close(() => lab.close())
    }
  }
  if (RUN_CASES.some((name) => name.startsWith(options.only ?? ''))) {
    options.print('starts, memory and synced writes')
    rows.push(...(await runRows(`oci-archive:${archive}:first`, options.quick ? 3 : 7)))
  }
  const note = `bytes: IP packets both ways between two real peers, ${LINK.rateMbit} Mbit/s and ${LINK.rttMs} ms, over the gzip layers that the second lacks; start: medians from typing the command, without a card, until its first output and until the prompt`
  return { rows, note }
}

async function byteRows(lab: Lab, mesh: Mesh, archive: string, { print }: Options): Promise<Row[]> {
  const peerAt = (site: string): Promise<Peer> =>
    mesh.peer(site, site, { prefix: lab.exec(site, site), address: lab.address(site, site) })
  const harbour = await peerAt('harbour')
  const hill = await peerAt('hill')
  await mesh.form(harbour, hill)
  const wireBytes = async (): Promise<number> =>
    Object.values(await lab.stats()).reduce((sum, { out }) => sum + out.bytes, 0)
  const held = new Set<string>()
  const rows: Row[] = []
  for (const { name, tag, ...goals } of VERSIONS) {
    print(name)
    const source = `oci-archive:${archive}:${tag}`
    const { layers } = JSON.parse(String(execFileSync('skopeo', ['inspect', '--raw', source]))) as {
      layers: { digest: string; size: number }[]
    }
    const layerBytes = layers.reduce((sum, { digest, size }) => sum + (held.has(digest) ? 0 : size), 0)
    for (const { digest } of layers) held.add(digest)
    must(await mesh.godwit(harbour, ['image', 'import', tag, source], { limitMs: COMMAND_MS }))
    const before = await wireBytes()
    must(await mesh.godwit(hill, ['image', 'pull', `harbour/${tag}`], { limitMs: COMMAND_MS }))
    const bytes = (await wireBytes()) - before
    rows.push(
      lower(name, 'over a layer pull', bytes / layerBytes, 'x', goals),
      lower(name, 'on the wire', bytes / 1e6, 'MB'),
      lower(name, 'layers', layerBytes / 1e6, 'MB'),
    )
  }
  return rows
}
