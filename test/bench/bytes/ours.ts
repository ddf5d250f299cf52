/** The cost of a download between two real peers: processes in two sites with a slow link between them (test/lab). */
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { CostEstimate } from '../../../migration/availability/cost-estimate.ts'
import { newPrivateKey } from '../../../protocols/libp2p/identity.ts'
import { type Lab, openLab } from '../../lab/lab.ts'
import { Child } from '../child.ts'
import type { Pair } from './image-versions.ts'
import type { Orders } from './peer.ts'

export type Cost = {
  /** Bytes of the channels in both directions, without TLS and TCP, as the other tools are counted. */
  readonly wireBytes: number
  /** Bytes of IP packets on the link in both directions, with the handshakes of TLS and libp2p. */
  readonly linkBytes: number
  /** Content of chunks that were missing, and how much of it came from blocks of local images and from zeros. */
  readonly dedupBytes: number
  readonly matchedBytes: number
  readonly seconds: number
  /** Of both peers, from the order to the end. */
  readonly cpuSeconds: number
  /** The larger of the two peers, at any time. */
  readonly rssBytes: number
  /** The forecast of `image pull --dry-run`, and how long it took. */
  readonly planned: (CostEstimate & { readonly ms: number }) | undefined
}

const PROGRAM = join(import.meta.dirname, 'peer.ts')
const START_MS = 300_000
const TIMEOUT_MS = 600_000
const SOURCE = 'source'
const PEER = 'peer'

/** A slow link, on which the second level (docs/internals/decisions/0013-second-level.md) saves most. */
export async function openWan(rateMbit: number, rttMs: number): Promise<Lab | string> {
  const sites = [SOURCE, PEER].map((name) => ({ name, peers: [name] }))
  const lab = await openLab({ sites, rttMs, rateMbit }).catch((error: unknown) => (error as Error).message)
  if (typeof lab === 'string' || lab.link !== 'loopback') return lab
  await lab.close()
  return `no link between sites here: ${lab.why}`
}

/**
 * The source has all images of the pair, the downloader those of `held`. `plan`: asks for a forecast first.
 * `onSource` gets the source's process before the download.
 */
export async function download(
  lab: Lab,
  { held, target }: Pair,
  folder: string,
  { plan = false, onSource }: { readonly plan?: boolean; readonly onSource?: (pid: number) => void } = {},
): Promise<Cost> {
  const children: Child[] = []
  const start = async (name: string, files: readonly string[]) => {
    const home = join(folder, `ours-${name}`)
    await mkdir(home)
    const key = Buffer.from(newPrivateKey()).toString('hex')
    const [command, ...prefix] = [...lab.exec(name, name), process.execPath]
    const args = [...prefix, '--max-semi-space-size=2', PROGRAM, home, key, lab.address(name, name), ...files]
    const child = new Child(command, args)
    children.push(child)
    const hello = await child.next(START_MS)
    return {
      child,
      peer: hello['peer'] as string,
      addresses: hello['addresses'] as string[],
      image: hello['image'],
    }
  }
  try {
    const source = await start(SOURCE, [...held, target])
    const peer = await start(PEER, held)
    const peers = { [source.peer]: source.addresses, [peer.peer]: peer.addresses }
    const tell = ({ child }: { child: Child }, orders: Orders): void =>
      void child.process.stdin?.write(`${JSON.stringify(orders)}\n`)
    tell(source, { peers })
    onSource?.(source.child.process.pid as number)
    const before = await crossed(lab)
    tell(peer, { peers, image: source.image as string, sources: [source.peer], plan })
    const planned = plan ? ((await peer.child.next(TIMEOUT_MS)) as Cost['planned']) : undefined
    const output = await peer.child.next(TIMEOUT_MS)
    const linkBytes = (await crossed(lab)) - before
    const ends = [await peer.child.end(), await source.child.end()]
    return {
      wireBytes: output['wireBytes'] as number,
      linkBytes,
      dedupBytes: output['dedupBytes'] as number,
      matchedBytes: output['matchedBytes'] as number,
      seconds: (output['ms'] as number) / 1_000,
      cpuSeconds: ends.reduce((sum, end) => sum + (end['cpu'] as number), 0),
      rssBytes: Math.max(...ends.map((end) => end['rssBytes'] as number)),
      planned,
    }
  } finally {
    for (const child of children) child.kill()
    for (const name of [SOURCE, PEER])
      await rm(join(folder, `ours-${name}`), { recursive: true, force: true })
  }
}

async function crossed(lab: Lab): Promise<number> {
  const stats = (await lab.stats())[PEER]
  return stats === undefined ? 0 : stats.in.bytes + stats.out.bytes
}
