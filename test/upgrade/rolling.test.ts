/**
 * A site of three real peers is upgraded from the last release while a guest writes to its disk on one of them.
 * `godwit peer restart` is typed on several hosts at once, and one host is rolled back on the way. CI runs this file.
 */
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { GroupView, PeerView } from '../../node/rpc/views.ts'
import { FEATURE_LEVEL } from '../../protocols/features.ts'
import { counted, createGuest, guestsOn, importGuest, newest, printed } from '../e2e/guests.ts'
import { LAUNCHER, Mesh, must, type Peer, until } from '../e2e/support.ts'
import { FIFTH, launcherOf } from './released.ts'

const long = process.env['GODWIT_LONG'] === '1' ? test.serial : test.serial.skip

/** For three peers, one after the other. */
const ALL_MS = 400_000

/** `godwit peer restart` of today's version, with a command that installs that version and restarts the peer. */
async function installs(mesh: Mesh, peer: Peer, launcher: string): Promise<void> {
  const asked = join(mesh.folder, `${peer.name}.asked`)
  // This process has started the peer, and has to do it again.
  const script = 'touch "$0"; while [ -e "$0" ]; do sleep 0.2; done'
  const typed = mesh.godwit(
    { ...peer, launcher: LAUNCHER },
    ['peer', 'restart', '--', 'sh', '-c', script, asked],
    {
      limitMs: ALL_MS,
    },
  )
  const restarted = until(`${peer.name} to have its turn`, () => existsSync(asked), ALL_MS).then(async () => {
    await mesh.end(peer, 'SIGTERM')
    peer.launcher = launcher
    await mesh.up(peer)
    rmSync(asked)
  })
  const ran = must(await Promise.race([typed, restarted.then(() => typed)]))
  if (!ran.err.includes(`${peer.name} is back`)) throw new Error(ran.err)
}

long(
  'three impatient operators upgrade a site, and one rolls back: it always has a majority, and its VM runs on',
  async (t) => {
    // The first run also installs the release.
    t.timeout(30 * 60_000)
    const mesh = new Mesh()
    t.teardown(() => mesh.close())
    const older = launcherOf(FIFTH)
    const newer = LAUNCHER
    const hosts: Peer[] = []
    for (const name of ['crane', 'quay', 'heron'])
      hosts.push(await mesh.peer(name, 'harbour', { driver: 'tcg', launcher: older }))
    const [crane, quay, heron] = hosts as [Peer, Peer, Peer]
    await mesh.form(...hosts)
    await importGuest(mesh, crane, 'guest')
    const vm = await createGuest(mesh, crane, 'counter', 'guest')
    const host = hosts.find(({ name }) => name === vm.host) as Peer
    const guests = await guestsOn(host)
    t.is(guests.length, 1)

    const groupsOf = async (peer: Peer): Promise<GroupView[]> => {
      const answer = await mesh.try<GroupView[]>(peer, 'raft.list')
      return answer.ok ? answer.value : []
    }
    const over = new AbortController()
    const faults: string[] = []
    const watching = (async () => {
      while (!over.signal.aborted) {
        const up = hosts.filter(({ process }) => process !== undefined)
        if (up.length < 2) faults.push(`only ${up.map(({ name }) => name).join()} runs`)
        for (const peer of up)
          for (const { group, missing } of await groupsOf(peer))
            if (missing.length > 0)
              faults.push(`${peer.name}: ${group} has no majority without ${missing.join()}`)
        await new Promise((resolve) => setTimeout(resolve, 200))
      }
    })()
    const begin = performance.now()
    const took = (what: string): void =>
      t.log(`${what} after ${Math.round((performance.now() - begin) / 1_000)} s`)
    try {
      await Promise.all([installs(mesh, crane, newer), installs(mesh, quay, newer)])
      took('two are upgraded')
      await installs(mesh, quay, older)
      took('one is rolled back')
      await Promise.all([installs(mesh, quay, newer), installs(mesh, heron, newer)])
      took('all are upgraded')
    } finally {
      over.abort()
      await watching
    }
    t.deepEqual(faults, [])
    t.deepEqual(await guestsOn(host), guests)
    await counted(host, vm.id, newest(host, vm.id) + 1)
    for (const peer of hosts) {
      await until(`${peer.name} to have all features`, async () => {
        const groups = await groupsOf(peer)
        return (
          groups.length > 0 && groups.every(({ halted, level }) => halted === '' && level === FEATURE_LEVEL)
        )
      })
      const peers = await mesh.ask<PeerView[]>(peer, 'peer.list')
      t.deepEqual(
        peers.filter(({ draining }) => draining),
        [],
      )
    }

    // The guest writes each count before it prints it, so its next boot shows whether its disk has lost a write.
    must(await mesh.godwit(host, ['vm', 'stop', 'counter', '--kill']))
    const counts = printed(host, vm.id).map(({ count }) => count)
    t.deepEqual(counts, [...counts.keys()], 'the guest has booted once, and has left out no count')
    must(await mesh.godwit(host, ['vm', 'start', 'counter']))
    await counted(host, vm.id, counts.length + 1)
    const boot = printed(host, vm.id).findLast(({ kind }) => kind === 'boot')
    t.true((boot?.count ?? 0) >= counts.length - 1)
  },
)
