/** What an operator reads in the log, and what the journal keeps. */
import test from 'ava'
import { Leadership, type Led } from '../../../../node/cluster/agreement/leadership.ts'
import { type Events, eventLog } from '../../../../node/base/events/event-log.ts'
import { EVENTS } from '../../../../node/base/events/events.ts'
import { silentLog } from '../../../../node/base/log.ts'
import { Changes } from '../../../../node/observation/changes.ts'
import type { JournalEntry } from '../../../../storage/journal.ts'
import { Mesh } from '../../mesh.ts'
import { long } from '../../../tier.ts'

function recorded() {
  const lines: { level: string; fields: object; text: string }[] = []
  const entries: JournalEntry[] = []
  const write = (level: string) => (fields: object, text: string) => void lines.push({ level, fields, text })
  const log = { ...silentLog, info: write('info'), warn: write('warn') }
  const journal = { append: (entry: JournalEntry) => void entries.push(entry) }
  return { events: eventLog({ clock: { wallMs: () => 7 }, journal, log }), lines, entries }
}

test('an event is one structured line, and an entry of the journal', (t) => {
  const { events, lines, entries } = recorded()
  events.record('vm-failed', { vm: 'aa-1', name: 'web', why: 'the guest crashed' })
  t.deepEqual(lines, [
    {
      level: 'warn',
      fields: { event: 'vm-failed', vm: 'aa-1', name: 'web', why: 'the guest crashed' },
      text: 'web failed: the guest crashed',
    },
  ])
  t.deepEqual(entries, [
    {
      atMs: 7,
      kind: 'failed',
      subject: 'aa-1',
      text: 'web failed: the guest crashed',
      n: 1,
      code: 'vm-failed',
      level: 'warn',
      params: { vm: 'aa-1', name: 'web', why: 'the guest crashed' },
    },
  ])
})

function texts(run: (events: Events) => void): string[] {
  const { events, lines } = recorded()
  run(events)
  return lines.map(({ text }) => text)
}

test('the log says who leads a group since which term, and why', (t) => {
  const said = texts((events) => {
    const leadership = new Leadership({ events, nameOf: (peer) => peer })
    const at = (ms: number, change: Partial<Led>): void =>
      leadership.update({ group: 'mesh', role: 'follower', leader: '', term: 1, voters: 3, ...change }, ms)
    at(0, { leader: 'quay' })
    at(1_000, {})
    at(2_000, { leader: 'quay' })
    at(3_000, { role: 'pre-candidate' })
    at(3_100, { role: 'candidate', term: 2 })
    at(3_200, { role: 'leader', leader: 'mast', term: 2 })
    at(4_000, { leader: 'quay', term: 3 })
    at(5_000, { role: 'candidate', term: 4 })
    at(5_100, { role: 'leader', leader: 'mast', term: 4 })
    at(6_000, { term: 4 })
    at(21_000, { term: 4 })
    at(40_000, { term: 4 })
    at(41_000, { term: 5, leader: 'mast' })
  })
  t.deepEqual(said, [
    'quay leads mesh in term 1',
    'this peer leads mesh in term 2: no leader was heard',
    'quay leads mesh in term 3',
    'this peer leads mesh in term 4: the leader before it handed over',
    'mesh has had no leader for 16 s: changes are refused, running VMs go on',
    'mast leads mesh in term 5',
  ])
})

test('a peer is lost once and found once, and so is room on the disk', (t) => {
  const peers = { b: { id: 'b', name: 'mast', site: 's' } }
  const mesh = { peers, sites: { s: { name: 'hill' } } } as unknown as Parameters<Changes['peers']>[0]
  const said = texts((events) => {
    const changes = new Changes({ peerName: 'quay', site: 'own' }, events)
    for (const silent of [[], ['b'], ['b', 'stranger'], [], []])
      changes.peers(mesh, new Map(silent.map((peer) => [peer, 0])))
    for (const freeBytes of [5, 1, 3, 5])
      changes.disk({ disk: () => ({ totalBytes: 100 * 2 ** 20, freeBytes: freeBytes * 2 ** 20 }) })
  })
  t.deepEqual(said, [
    'hill/mast does not answer',
    'hill/mast answers',
    'the disk of the data folder is full: 1 MiB are free',
    'the disk of the data folder has room again: 5 MiB are free',
  ])
})

test('many peers that are lost at once are counted, and those of the own site are named', (t) => {
  const all = Array.from({ length: 100 }, (_, n) => ({
    id: `p${n}`,
    name: `p${n}`,
    site: n === 0 ? 'own' : `s${n % 7}`,
  }))
  const peers = Object.fromEntries(all.map((peer) => [peer.id, peer]))
  const mesh = { peers, sites: { own: { name: 'hill' } } } as unknown as Parameters<Changes['peers']>[0]
  const said = texts((events) => {
    const changes = new Changes({ peerName: 'quay', site: 'own' }, events)
    changes.peers(mesh, new Map(Object.entries(peers)))
    changes.peers(mesh, new Map())
  })
  t.deepEqual(said, [
    'hill/p0 does not answer',
    '99 peers at 7 other sites do not answer',
    'hill/p0 answers',
    '99 peers at 7 other sites answer',
  ])
})

test('every event has a level that the log knows', (t) => {
  for (const { level } of Object.values(EVENTS)) t.true(level in silentLog)
})

long('an hour of normal running writes fewer than 20 lines', (t) => {
  const hosts = ['aa-1', 'aa-2', 'bb-1']
  const mesh = new Mesh([2, 1])
  mesh.running('web', 'aa-1')
  mesh.run(60_000)
  const fromMs = mesh.context('aa-1').ports.clock.wallMs()
  mesh.run(3_600_000)
  const texts: string[] = []
  for (const host of hosts)
    mesh.host(host).journal.tail(100, (outcome) => {
      t.true(outcome.ok)
      if (outcome.ok) texts.push(...outcome.value.flatMap(({ atMs, text }) => (atMs > fromMs ? [text] : [])))
    })
  mesh.run(100)
  t.true(texts.length < 20 * hosts.length, texts.join('\n'))
})

test('a leader is reported once its name is known, never by its id', (t) => {
  const { events, entries } = recorded()
  const names = new Map<string, string>()
  const leadership = new Leadership({ events, nameOf: (peer) => names.get(peer) })
  const led = { group: 'mesh', role: 'follower', leader: '12D3KooW', term: 1, voters: 3 } as const
  leadership.update(led, 0)
  names.set(led.leader, 'quay')
  for (const ms of [2_000, 4_000]) leadership.update(led, ms)
  t.deepEqual(
    entries.map(({ text }) => text),
    ['quay leads mesh in term 1'],
  )
})
