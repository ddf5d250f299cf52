/** The cases of nas.test.ts. They export and mount file systems, so they run only inside the host of test/lab/user-mode-host.ts. */
import assert from 'node:assert/strict'
import {
  appendFileSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { open } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { before, test } from 'node:test'
import { lacksOf } from '../../../node/drivers/common/pool-trial.ts'
import { machineFolder } from '../../../node/drivers/common/machine-folder.ts'
import { confineServer } from '../../../node/drivers/qemu/confinement.ts'
import { runToEnd } from '../../../storage/files/workers/subprocess.ts'
import { textOf } from '../../../node/base/files.ts'
import { HeldFiles, punchAround } from '../../../storage/files/in-place/held-files.ts'
import {
  deleteLeftPlaceholders,
  isDeleted,
  placeholdersBelow,
} from '../../../storage/files/system/nfs-placeholders.ts'
import { Mesh, must, until } from '../../e2e/support.ts'
import { run } from '../../lab/namespaces.ts'

assert.match(textOf('/proc/cpuinfo'), /User Mode Linux/, 'run nas.test.ts instead')

const SHARES = {
  good: { version: '4.2', exported: 'no_root_squash' },
  old: { version: '3', exported: 'no_root_squash' },
  squashed: { version: '4.2', exported: 'root_squash' },
  upgraded: { version: '3', exported: 'no_root_squash' },
}
const COMMAND_MS = 120_000

const shell = (...lines: string[]): Promise<string> => run(lines, COMMAND_MS)
const mounting = (name: string, version: string): string =>
  `mount -t nfs -o vers=${version} 127.0.0.1:/tmp/export/${name} /srv/${name}`

/** Makes a folder of disks on a share, with one small disk. */
function newDisk(share: keyof typeof SHARES): { disk: string; folder: string } {
  const folder = mkdtempSync(`/srv/${share}/case-`)
  const disk = join(folder, 'vms/web/disk0.qcow2')
  mkdirSync(dirname(disk), { recursive: true })
  writeFileSync(disk, 'data')
  return { disk, folder }
}

before(async () => {
  for (const [name, { exported, version }] of Object.entries(SHARES)) {
    const path = `/tmp/export/${name}`
    await shell(
      `mkdir -p /srv/${name} ${path}; truncate -s 256M ${path}.raw; mkfs.ext4 -q ${path}.raw`,
      `mount -o loop ${path}.raw ${path}; chmod 777 ${path}`,
      `exportfs -o rw,no_subtree_check,fsid=$(cat /proc/sys/kernel/random/uuid),${exported} 127.0.0.1:${path}`,
      mounting(name, version),
    )
  }
})

await test('a peer names what each pool lacks, and tries a pool again after a new mount', async (t) => {
  const mesh = new Mesh()
  t.after(() => mesh.close())
  const peer = await mesh.peer('quay', 'harbour')
  appendFileSync(
    peer.config,
    'pools: { good: /srv/good, upgraded: /srv/upgraded, squashed: /srv/squashed }\n',
  )
  await mesh.form(peer)
  const events = async (): Promise<string> => must(await mesh.godwit(peer, ['events'])).out
  const status = async (): Promise<string> => (await mesh.godwit(peer, ['status', '-o', 'json'])).out
  await until('two events', async () => (await events()).match(/lacks features/g)?.length === 2)
  const told = await events()
  assert.match(
    told,
    /pool upgraded lacks features\. Without hole punching, [^.]*\. NFS has it from version 4\.2 on\.$/m,
  )
  assert.match(
    told,
    /pool squashed lacks features\. Without the right to change the owners .* no_root_squash\.$/m,
  )
  assert.match(
    await status(),
    /Pool upgraded of quay is at \/srv\/upgraded\. Without hole punching, a guest's TRIM/,
  )

  await shell('umount --lazy /srv/upgraded', mounting('upgraded', '4.2'))
  await until('the next pool to be named', async () => {
    const text = await status()
    return (
      text.includes('Pool squashed of quay') && !text.includes('poolFault') && !text.includes('Pool upgraded')
    )
  })
})

await test('the store gives up an overlay of which only the bind mount of a guest is left', async () => {
  const { disk, folder } = newDisk('good')
  const files = new HeldFiles()
  const held = await files.pin(join(folder, 'held'), disk)
  held[Symbol.dispose]()
  await shell(`touch /tmp/view; mount --bind ${disk} /tmp/view`)
  linkSync(disk, `${disk}.other`)
  rmSync(disk)
  assert.equal(await files.hasOtherName(held), true)
  assert.deepEqual(await files.orphans(), [])
  rmSync(`${disk}.other`)
  assert.equal(statSync(held.path).nlink, 2, 'NFS keeps a name for the bind mount')
  assert.equal(await files.hasOtherName(held), false)
  assert.equal((await files.orphans()).length, 1)
})

await test('a confined program reads its base, although the server ignores supplementary groups', async () => {
  const { disk, folder } = newDisk('good')
  const machine = machineFolder(mkdtempSync('/tmp/machines-'), 'web')
  mkdirSync(machine.path, { recursive: true })
  const launcher = await confineServer(machine, 'qemu-img', { own: [], bases: [disk] }, `${disk}.lent`)
  assert.notDeepEqual(launcher, [])
  assert.equal((await runToEnd([...launcher, 'cat', disk], {})).stdout.toString(), 'data')
  const asOther = await runToEnd(['setpriv', '--reuid', '1000', 'cat', disk], {})
  assert.match(asOther.stderr, /Permission denied/, `${folder} admits only root`)
})

await test('the writer of a base notices that its file was deleted', async () => {
  const { disk } = newDisk('good')
  await using file = await open(disk)
  assert.equal(await isDeleted(file), false)
  linkSync(disk, `${disk}.other`)
  rmSync(disk)
  assert.equal(await isDeleted(file), false)
  rmSync(`${disk}.other`)
  assert.equal(await isDeleted(file), true)
})

await test('the placeholders of a crashed host are deleted, and those in use stay', async () => {
  const { disk, folder } = newDisk('good')
  await using _ = await open(disk)
  rmSync(disk)
  const inUse = await placeholdersBelow(folder)
  assert.equal(inUse.length, 1)
  writeFileSync(join(dirname(disk), `.nfs${'0'.repeat(24)}`), 'data')
  assert.equal((await placeholdersBelow(folder)).length, 2)
  await deleteLeftPlaceholders(folder)
  assert.deepEqual(await placeholdersBelow(folder), inUse)
})

await test('emptying a sparse base on NFS 3 does not fill it with zeros', async () => {
  const { disk, folder } = newDisk('old')
  truncateSync(disk, 16 * 1024 ** 2)
  const { blocks } = statSync(disk)
  await punchAround({ number: 1, folder, path: disk, under: undefined, bytes: 0 }, [], 0, Infinity)
  assert.ok(statSync(disk).blocks <= blocks)
})

await test('a lock service behind a firewall is named, and does not hang the trial', async () => {
  const port = await shell(`rpcinfo -p | awk '$3 == "tcp" && $5 == "nlockmgr" { print $4; exit }'`)
  await shell(
    'tc qdisc add dev lo root handle 1: prio',
    'tc qdisc add dev lo parent 1:3 netem loss 100%',
    `tc filter add dev lo parent 1: protocol ip u32 match ip dport ${port.trim()} 0xffff flowid 1:3`,
  )
  assert.deepEqual(await lacksOf(newDisk('old').folder, 10_000), ['locks', 'hole-punching'])
})
