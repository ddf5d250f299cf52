/** The disk of a box is copied after the box has joined, and both boxes are switched on. It needs root. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { ProblemView } from '../../../node/rpc/views.ts'
import { must, type Peer, until } from '../../e2e/support.ts'
import { openSites } from '../../lab/sites.ts'

test('the office keeps the box that it knew first, through restarts of all three', async (t) => {
  t.timeout(15 * 60_000)
  const sites = await openSites({ forms: false, peer: { driver: 'none' } })
  t.teardown(() => sites.close())
  const { mesh } = sites
  const tower = sites.peer('tower')
  const box = sites.peer('quay')
  const twin = sites.peer('mast')
  const sh = async ({ name }: Peer, line: string): Promise<void> =>
    void t.like(await sites.machine(name).sh(line), { code: 0, err: '' })

  // Each box mounts its own image at the same path, which holds the data folder and the marks. The twin stands elsewhere.
  const disk = join(mesh.folder, 'disk')
  mkdirSync(disk)
  for (const peer of [box, twin]) {
    const config = readFileSync(peer.config, 'utf8')
      .replace(/^dataDir: .*/m, `dataDir: ${disk}/data\nsocket: ${peer.folder}/control.sock`)
      .replace(/^markDir: .*/m, `markDir: ${disk}/marks`)
      .replace(/^name: .*/m, 'name: quay')
    writeFileSync(peer.config, config)
    mkdirSync(peer.folder)
  }
  await sh(
    box,
    `truncate -s 3G ${disk}.quay && mkfs.ext4 -q ${disk}.quay && mount -o loop ${disk}.quay ${disk}`,
  )
  await mesh.form(tower, box)
  await mesh.end(box, 'SIGTERM')
  await sh(box, `fsfreeze -f ${disk}`)
  await sh(box, `cp --sparse=always ${disk}.quay ${disk}.mast`)
  await sh(box, `fsfreeze -u ${disk}`)
  await sh(twin, `mount -o loop ${disk}.mast ${disk}`)

  let projects = 0
  const changesMesh = async (at: Peer): Promise<boolean> =>
    (await mesh.godwit(at, ['project', 'create', `p${projects++}`, '--timeout', '8s'])).code === 0
  const reported = async (): Promise<ProblemView | undefined> =>
    (await mesh.ask<ProblemView[]>(tower, 'problems')).find(({ kind }) => kind === 'cloned-peer')
  const restart = async (peer: Peer): Promise<void> => {
    await mesh.kill(peer)
    await mesh.up(peer)
  }

  // A restart behind a cut link leaves a dead connection at the office, and a new address comes with it.
  await mesh.up(box)
  await until('the box to reach the office', () => changesMesh(box))
  await sites.lab.down('harbour')
  await mesh.kill(box)
  const router = sites.machine('harbour/router')
  await sites.machine('internet/server').sh('ip route del 11.0.0.2; ip route add 11.0.0.22 dev wan2')
  await router.sh('ip addr flush dev wan0; ip addr add 11.0.0.22 peer 11.0.0.254 dev wan0')
  await router.sh('ip route replace default via 11.0.0.254')
  await sites.lab.up('harbour')
  await mesh.up(box)
  await until('the box to reach the office', () => changesMesh(box))
  t.is(await reported(), undefined)

  await mesh.up(twin)
  await until('the clone to be reported', async () => (await reported()) !== undefined)
  const { out } = await mesh.godwit(tower, ['status'])
  t.log(out)
  t.regex(out, /Two machines act as harbour\/quay[^]*machine\s+at\s+11.0.0.22[^]*clone\s+at\s+11.0.0.3\b/)
  t.false(await changesMesh(twin))
  const told = (await mesh.godwit(twin, ['status'])).out
  t.log(told)
  t.regex(told, /This machine is refused as a clone of quay/)
  t.notRegex(told, /godwit (site|raft) recover/)
  t.true(await changesMesh(box))
  t.regex(must(await mesh.godwit(tower, ['events'])).out, /two machines act as quay/)

  // After a power cut everywhere, the clone is back first.
  await mesh.kill(box)
  await restart(tower)
  await restart(twin)
  await until('the clone to be reported again', async () => (await reported()) !== undefined)
  t.false(await changesMesh(twin))
  await mesh.up(box)
  await until('the box to reach the office', () => changesMesh(box))

  // The operator chooses the clone.
  await mesh.kill(box)
  await mesh.end(twin, 'SIGTERM')
  must(await mesh.godwit(twin, ['peer', 'replace', '--yes']))
  must(await mesh.godwit(twin, ['raft', 'recover', '--group', 'site/harbour', '--yes']))
  await mesh.open(twin)
  await until('the clone to be accepted', () => changesMesh(twin))
  t.is(await reported(), undefined)
})
