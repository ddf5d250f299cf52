/**
 * CPUs and `godwit doctor --move` between peers of this machine, with Debian 13's QEMU (live-move.test.ts says why). The QEMU of one peer
 * is behind a script that takes AES away.
 */
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { JobView } from '../../../node/rpc/views.ts'
import type { Finding } from '../../../node/cli/doctor/finding.ts'
import { counted, finished, guestsOn, importGuest, newest } from '../../e2e/guests.ts'
import { itemOf, Mesh, must, type Peer, type Ran, until } from '../../e2e/support.ts'
import { withCpuOptions, writeStandIn } from '../../node/drivers/qemu/stand-in.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'

const QEMU = useQemu10()
const LIMIT = { limitMs: 180_000 }

const mesh = new Mesh()
let crane: Peer
let heron: Peer
let mast: Peer
let lesser: Peer

test.before('three sites', async () => {
  const bin = writeStandIn(mesh.folder, withCpuOptions('-aes'), join(QEMU, 'qemu-system-x86_64'))
  crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  heron = await mesh.peer('heron', 'harbour', { driver: 'tcg' })
  mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  lesser = await mesh.peer('lesser', 'shed', {
    driver: 'tcg',
    prefix: ['env', `PATH=${bin}:${process.env['PATH']}`],
  })
  await mesh.form(crane, heron, mast, lesser)
})
test.after.always(() => mesh.close())

const movesOf = ({ out }: Ran): Finding[] =>
  (JSON.parse(out) as { items: Finding[] }).items.filter(({ check }) => check === 'move')

async function nothingIsLeft(t: ExecutionContext): Promise<void> {
  for (const peer of mesh.peers) {
    await until(
      `${peer.name} to list no VM`,
      async () => (await mesh.ask<unknown[]>(peer, 'vm.list')).length === 0,
    )
    t.deepEqual(await guestsOn(peer), [], peer.name)
    for (const list of ['image.list', 'image.kept'] as const)
      t.deepEqual(await mesh.ask(peer, list), [], `${list} on ${peer.name}`)
  }
}

// Whichever host the site chooses, one of the two has to fetch the VM first.
for (const [from, to] of [
  ['crane', 'mast'],
  ['heron', 'crane'],
] as const)
  test.serial(
    `doctor moves a guest from ${from} to ${to} and back, and says what it has proved`,
    async (t) => {
      const peer = mesh.peers.find(({ name }) => name === from) as Peer
      const found = movesOf(await mesh.godwit(peer, ['doctor', '--move', to, '-o', 'json'], LIMIT))
      t.log(found.map((each) => each.found).join('\n'))
      t.deepEqual(
        found.map(({ state }) => state),
        ['ok', 'ok', 'warning'],
      )
      t.regex(found[0]?.found ?? '', new RegExp(`live to \\w+/${to}, and kept running: downtime \\d`))
      t.regex(found[2]?.found ?? '', /without KVM/)
      await nothingIsLeft(t)
    },
  )

test.serial('doctor says why a guest cannot move', async (t) => {
  const ran = await mesh.godwit(crane, ['doctor', '--move', 'lesser', '-o', 'json'], LIMIT)
  t.is(ran.code, 1)
  t.like(movesOf(ran), [{ state: 'problem' }])
  t.regex(ran.out, /shed\/lesser: .*below x86-64-v2-aes/s)
  await nothingIsLeft(t)
  for (const [typed, code] of [
    ['nobody', 8],
    ['crane', 2],
  ] as const)
    t.is((await mesh.godwit(crane, ['doctor', '--move', typed])).code, code)
})

for (const note of ['starting the tiny guest', 'moving it to hill', 'moving it to harbour'])
  test.serial(`doctor leaves nothing after Ctrl-C at "${note}"`, async (t) => {
    const ran = await mesh.godwit(crane, ['doctor', '--move', 'mast', '-o', 'json'], {
      ...LIMIT,
      onStart: (child) =>
        child.stderr?.on('data', (text: string) => text.includes(note) && child.kill('SIGINT')),
    })
    t.is(ran.code, 130)
    t.is(movesOf(ran).at(-1)?.state, 'skipped', ran.out)
    await nothingIsLeft(t)
  })

test.serial('a guest with AES does not move to a host without it while it runs', async (t) => {
  await importGuest(mesh, mast, 'tiny')
  const flags = ['--image', 'tiny', '--memory', '32MiB', '--cpu-model', 'max', '-o', 'json']
  const { id } = itemOf<{ id: string }>(must(await mesh.godwit(mast, ['vm', 'create', 'till', ...flags])))
  await counted(mast, id, 1)
  const refused = await mesh.godwit(mast, ['vm', 'move', 'till', '--to', 'lesser', '--mode', 'live'])
  t.not(refused.code, 0)
  t.regex(refused.err, /lacks aes/)

  const move = async (from: Peer, to: Peer): Promise<JobView> => {
    const last = newest(from, id)
    const view = await finished(
      mesh,
      from,
      (await mesh.ask<{ job: string }>(from, 'vm.move', { name: id, to: to.name })).job,
    )
    await counted(to, id, last + 10)
    return view
  }
  t.like(await move(mast, lesser), {
    result: { mode: 'cold', whyCold: 'the CPU of the destination lacks aes' },
  })
  t.like(await move(lesser, mast), { result: { mode: 'live' } })
})
