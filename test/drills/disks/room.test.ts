/** File systems without room: a merge finishes all the same, and a change of pool is refused before the guest is stopped. It needs root. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, rmSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { mergeSizesOf } from '../../../node/drivers/qemu/disks/merging/policy.ts'
import { frameKeys } from '../../../storage/files/chunks/frame-keys.ts'
import { counted, createGuest, importGuest, newest } from '../../e2e/guests.ts'
import { Mesh, must, until } from '../../e2e/support.ts'
import { applied, HeldHost, KIB, MIB, type Write } from '../../node/drivers/qemu/held-host.ts'
import { vmNumber } from '../../node/drivers/qemu/machines.ts'
import { noise } from '../../noise.ts'
import { folderOf } from '../../storage/folder.ts'

const run = (line: string): void => void execFileSync('sh', ['-c', line], { stdio: 'pipe' })

/** Another program takes all the room that is left. */
const fill = (folder: string): void => run(`cat /dev/zero >>${folder}/other || true; sync -f ${folder}`)

const VM = vmNumber(1)
const FIRST = noise(40 * MIB, 1)
const REWRITE: Write[] = [{ at: 0, bytes: 30 * MIB, seed: 2 }]
/** Five eighths of each chunk: stored whole, the old chunks would take more room than the overlay gives back. */
const MOST_OF_EACH: Write[] = Array.from({ length: 160 }, (_, at) => ({
  at: at * 256 * KIB,
  bytes: 160 * KIB,
  seed: 10 + at,
}))

const CASES = [
  { what: 'gives the room of a rewrite back', writes: REWRITE, freedMib: 25 },
  { what: 'of an encrypted store does so too', writes: REWRITE, freedMib: 25, isEncrypted: true },
  { what: 'keeps a snapshot of the data that was overwritten', writes: MOST_OF_EACH, hasSnapshot: true },
]

for (const { freedMib = 0, hasSnapshot, isEncrypted, what, writes } of CASES)
  test.serial(`on a disk that is full to the last block, a merge ${what}`, async (t) => {
    t.timeout(600_000)
    const root = await folderOf(t)
    const folder = join(root, 'mount')
    mkdirSync(folder)
    run(`mkfs.ext4 -q -m 0 -b 4096 ${root}/disk.raw 256M && mount -o loop ${root}/disk.raw ${folder}`)
    t.teardown(() => run(`umount --lazy ${folder}`))
    const keys = isEncrypted && { keys: frameKeys([{ id: 7, key: noise(32, 3) }], true) }
    const options = { scratch: join(root, 'scratch'), mergeSizes: mergeSizesOf(64), ...keys }
    const host = await HeldHost.open(join(folder, 'host'), options)
    t.teardown(() => host.close())
    const image = await host.import(FIRST)
    await host.start(VM, image)
    await host.holdBases()
    const snapshot = hasSnapshot ? await host.point(VM) : undefined
    await host.write(VM, writes)
    fill(folder)

    t.is(await host.merge(VM), 1)
    const { bavail, bsize } = statfsSync(folder)
    t.true(bavail * bsize >= freedMib * MIB, `${(bavail * bsize) / MIB} MiB are free`)
    t.true((await host.readByGuest(VM)).equals(applied(FIRST, writes)))
    if (snapshot !== undefined) t.true((await host.contentOf(snapshot)).equals(FIRST))
    rmSync(join(folder, 'other'))
    await host.merge(VM)
    t.true(existsSync(join(folder, 'host/disks/reserve')), 'the reserve is whole again')
    t.true((await host.contentOf(await host.point(VM))).equals(applied(FIRST, writes)))
  })

test.serial(
  'a change of pool that lacks room is refused while the guest runs, and never keeps the VM down',
  async (t) => {
    t.timeout(900_000)
    const mesh = new Mesh()
    const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', pools: ['bulk'] })
    const pool = `${quay.folder}-pools/bulk`
    run(`mkfs.ext4 -q -m 0 ${mesh.folder}/bulk.raw 256M && mount -o loop ${mesh.folder}/bulk.raw ${pool}`)
    t.teardown(() => mesh.close(async () => run(`umount --lazy ${pool} || true`)))
    await mesh.form(quay)
    const type = (line: string) => mesh.godwit(quay, line.split(' '))
    await importGuest(mesh, quay, 'guest')
    const { id } = await createGuest(mesh, quay, 'web', 'guest')
    const guestProcess = (): string => readFileSync(join(quay.folder, 'machines', id, 'process'), 'utf8')
    const isInPool = (): boolean => existsSync(join(quay.folder, 'pools/bulk/disks/vms', id))
    const before = guestProcess()
    const lacksRoom = /web needs about .* are free in pool bulk/

    fill(pool)
    t.regex((await type('vm set web --pool bulk')).err, lacksRoom)
    run(`rm ${pool}/other; sync -f ${pool}`)
    // The host may have reported the pool as full meanwhile, and reports again within seconds.
    await until('the pool to have room', async () => (await type('vm set web --pool bulk')).code === 0)
    fill(pool)
    const refused = await type('vm restart web --kill')
    t.regex(refused.err, lacksRoom)
    t.is(refused.code, 4)
    t.is(guestProcess(), before)

    for (const line of ['vm stop web --kill', 'vm start web']) must(await type(line))
    await counted(quay, id, newest(quay, id) + 1)
    t.false(isInPool())
    run(`rm ${pool}/other; sync -f ${pool}`)
    must(await type('vm restart web --kill'))
    await until('the disks to be in the pool', isInPool)
    t.true(isInPool())
  },
)
