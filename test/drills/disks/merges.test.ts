/**
 * Power is lost, with unsynced writes dropped, or the disk fills, at steps all through the conversion of a folder and through its merges
 * (test/faults/merges/life.ts). The disk and each point must come back byte for byte, and the work must then be finished. GODWIT_CUTS
 * sets their number.
 */
import { execFile, execFileSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { reserveBytesFor } from '../../../node/drivers/qemu/disks/merging/policy.ts'
import { realUntil } from '../../contracts/until.ts'
import { BALLAST, type Fact, GUEST_MIB, type Order, VM } from '../../faults/merges/terms.ts'
import { applied, HeldHost, KIB, MIB, type Write } from '../../node/drivers/qemu/held-host.ts'
import { noise } from '../../noise.ts'
import { folderOf } from '../../storage/folder.ts'

const CUTS = Number(process.env['GODWIT_CUTS'] ?? 200)
const SEED = Number(process.env['GODWIT_SEED']) || 1
const LIFE = join(import.meta.dirname, '../../faults/merges/life.ts')
const FIRST = noise(GUEST_MIB * MIB, 1)
const EARLIER: Write[] = Array.from({ length: 16 }, (_, at) => ({
  at: at * 2 * MIB + 8 * KIB,
  bytes: 8 * KIB,
  seed: 50 + at,
}))
const RESERVE_MIB = reserveBytesFor([]) / MIB
/** `made` has no room for its data twice. `merged` has so little more that a merge takes several steps. */
const DISK_MIB = { made: 84 + RESERVE_MIB, merged: 96 + RESERVE_MIB }

const run = (...argv: string[]): void => void execFileSync(argv[0] ?? '', argv.slice(1), { stdio: 'pipe' })

async function lives(t: ExecutionContext, life: Order['life'], count: number): Promise<void> {
  t.timeout(3_600_000)
  const root = await folderOf(t)
  const [folder, scratch, start, disk] = ['mount', 'scratch', 'start.raw', 'disk.raw'].map((name) =>
    join(root, name),
  ) as [string, string, string, string]
  mkdirSync(folder)
  let isMounted = false
  const mount = (file: string): void => {
    run('mount', '-o', 'loop', file, folder)
    isMounted = true
  }
  // A killed QEMU lets go of its files a moment later.
  const unmount = (): Promise<void> =>
    realUntil(() => {
      try {
        if (isMounted) run('umount', folder)
        return !(isMounted = false)
      } catch {
        return false
      }
    }, 30_000)
  /** The stores of this process keep manifests open. */
  const leave = (): void => {
    if (isMounted) run('umount', '--lazy', folder)
    isMounted = false
  }
  t.teardown(leave)
  const open = (isEarlier = false): Promise<HeldHost> =>
    HeldHost.open(join(folder, 'host'), { scratch, isEarlier })

  run('mkfs.ext4', '-q', '-m', '0', '-b', '4096', '-N', '512', disk, `${DISK_MIB[life] + BALLAST.mib}M`)
  mount(disk)
  run('fallocate', '-l', `${BALLAST.mib}M`, join(folder, BALLAST.name))
  const earlier = await open(true)
  const image = await earlier.import(FIRST)
  const given = new Map<string, Buffer[]>(life === 'made' ? [[image, [FIRST]]] : [])
  if (life === 'merged') {
    await earlier.start(VM, image)
    await earlier.write(VM, EARLIER)
    given.set(await earlier.point(VM), [applied(FIRST, EARLIER)])
  }
  await earlier.close()
  run('sync', '-f', folder)
  run('cp', '--sparse=always', disk, start)
  leave()

  async function live(terms: Pick<Order, 'at' | 'fault' | 'seed'>): Promise<Fact[]> {
    run('cp', '--remove-destination', '--sparse=always', start, disk)
    mount(disk)
    const order: Order = { ...terms, folder, scratch, life, image, kept: [...given.keys()] }
    const { error, stderr, stdout } = await new Promise<{ error: unknown; stdout: string; stderr: string }>(
      (resolve) =>
        execFile(
          process.execPath,
          [LIFE, JSON.stringify(order)],
          { timeout: 120_000 },
          (error, stdout, stderr) => resolve({ error, stdout, stderr }),
        ),
    )
    const facts = stdout
      .split('\n')
      .filter(Boolean)
      .map((line) => JSON.parse(line) as Fact)
    const isCut = terms.fault === 'power' && facts.some(({ struck }) => struck)
    if (error !== null && !isCut) throw new Error(`${JSON.stringify(terms)}: ${stderr}`)
    if (!isCut) run('sync', '-f', folder)
    await unmount()
    // A mount namespace that was made meanwhile keeps the file system of that file as it was left.
    run('cp', '--remove-destination', '--sparse=always', disk, `${disk}.after`)
    mount(`${disk}.after`)
    await check(facts, JSON.stringify(terms))
    leave()
    return facts
  }

  async function check(facts: readonly Fact[], what: string): Promise<void> {
    const points = new Map(given)
    let content = life === 'made' ? FIRST : applied(FIRST, EARLIER)
    let moments = [] as Buffer[]
    let unflushed: readonly Write[] = []
    let isCapturing = false
    for (const { begun, capturing, flushed, point } of facts) {
      if (begun) unflushed = begun
      if (flushed)
        [content, unflushed] = [isCapturing ? applied(content, unflushed) : patch(content, unflushed), []]
      if (capturing) [moments, isCapturing] = [[], true]
      if (capturing || (flushed && isCapturing)) moments.push(content)
      if (point)
        [content, isCapturing] = [
          Buffer.from(content),
          !points.set(point, [...moments, applied(content, unflushed)]),
        ]
    }
    const host = await open()
    try {
      for (const point of points.keys()) host.kept.add(point)
      const compare = async (when: string): Promise<void> => {
        // Points share most of their chunks.
        const chunks = new Map<string, Uint8Array | undefined>()
        const read = async (id: string) =>
          chunks.get(id) ?? chunks.set(id, await host.chunks.chains.contentOf(id)).get(id)
        for (const [point, possible] of points) {
          const found = await host.contentOf(point, read)
          t.true(
            possible.some((each) => each.equals(found)),
            `a point ${when}, ${what}`,
          )
        }
        const found = await host.diskOf(VM, image)
        // A write that was not flushed may have arrived in part.
        for (const { at, bytes } of unflushed) found.copy(content, at, at, at + bytes)
        t.true(found.equals(content), `the disk ${when}, ${what}`)
      }
      content = Buffer.from(content)
      await compare('after the fault')
      await host.holdBases()
      await host.merge(VM)
      await host.collect()
      points.set(await host.point(VM), [content])
      await compare('when all is done')
    } catch (error) {
      t.fail(`after ${what}: ${String(error)}`)
    } finally {
      await host.close()
    }
  }

  const whole = await live({ at: 0, fault: 'power', seed: SEED })
  const steps = whole.at(-1)?.steps ?? 0
  if (life === 'merged') t.true(whole.some(({ merges = 0 }) => merges > 0))
  let struck = 0
  for (let nth = 0; nth < count; nth++) {
    const at = 1 + Math.floor((((nth + (SEED % 7) / 7) % count) * steps) / count)
    const facts = await live({ at, fault: nth % 3 === 2 ? 'full' : 'power', seed: SEED * 1_000 + nth })
    if (facts.some((fact) => fact.struck)) struck++
  }
  t.log(`${struck} faults in ${steps} steps`)
  t.true(struck >= 0.9 * count)
}

/** In place. */
function patch(content: Buffer, writes: readonly Write[]): Buffer {
  const own = content === FIRST ? Buffer.from(content) : content
  for (const { at, bytes, seed } of writes)
    own.set(seed === undefined ? Buffer.alloc(bytes) : noise(bytes, seed), at)
  return own
}

test.serial('a base that is written out of the room of its chunks', (t) =>
  lives(t, 'made', Math.ceil(CUTS / 5)),
)

test.serial('the conversion of a folder, and merges beside a guest that writes', (t) =>
  lives(t, 'merged', CUTS - Math.ceil(CUTS / 5)),
)
