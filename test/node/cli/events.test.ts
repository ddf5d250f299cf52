/** `godwit events` and `godwit audit`, against a peer behind the real control socket. */
import test from 'ava'
import { failed, ok } from '../../../protocols/outcome.ts'
import type { EventView } from '../../../node/rpc/views.ts'
import { eventView, fakeIo, served, type } from './support.ts'

const later = (n: number): EventView => ({
  ...eventView,
  id: `179526240000${n}-${n}-HarbourA`,
  at: `2026-11-21T12:00:0${n}.000Z`,
  level: 'info',
  text: `event ${n}`,
})

test('options become parameters, and a copy says how old it is', async (t) => {
  const copied = { ...eventView, peer: 'heron', site: 'hill', copiedAt: '2026-11-21T10:00:00.000Z' }
  const peer = await served({ events: [copied] })
  const ran = await type(peer, ['events', '--vm', 'web', '--since', '2d', '--level', 'warn', '--limit', '5'])
  t.is(ran.exit, 0)
  t.deepEqual(peer.peer.asked.at(-1)?.params, {
    vm: 'web',
    level: 'warn',
    limit: 5,
    since: '2026-11-19T12:00:00.000Z',
    whole: true,
  })
  t.regex(ran.stdout, /hill\/heron +warn +web failed: the guest crashed/)
  t.is(ran.stderr, 'hill/heron does not answer; the copy of its journal ends 2h ago\n')
  const wrong = await type(peer, ['events', '--since', 'yesterday'])
  t.is(wrong.exit, 2)
  t.regex(wrong.stderr, /as 30m or 2d/)
  await peer.end()
})

test('-f prints each event once, says which are late, survives a restart of the peer, and ends with Ctrl-C', async (t) => {
  const late = { ...later(3), at: '2026-11-21T07:00:03.000Z', lateSeconds: 18_000 }
  const answers = [[], [later(1), later(2)], undefined, [late], []]
  let n = 0
  const peer = await served({
    events: [later(1)],
    'events.news': () => {
      const events = answers.length > 1 ? answers.shift() : answers[0]
      if (events === undefined) return failed({ code: 'STOPPING', peer: 'crane' })
      return ok({ events, positions: `p${++n}-T-`, whole: true })
    },
  })
  const io = fakeIo()
  io.onSleep = (sleeps) => {
    if (sleeps === 6) io.interrupt()
  }
  const ran = await type(peer, ['events', '-f', '--vm', 'web'], io)
  t.is(ran.exit, 130)
  t.deepEqual(ran.stdout.split('\n'), [
    '2026-11-21T12:00:01Z harbour/crane event 1',
    '2026-11-21T12:00:02Z harbour/crane event 2',
    '2026-11-21T07:00:03Z harbour/crane event 3 (5h late)',
    '',
  ])
  t.is(ran.stderr, 'the peer does not answer; trying again\nthe peer answers again\n')
  const asked = peer.peer.asked.filter(({ method }) => method === 'events.news').map(({ params }) => params)
  t.like(asked, [
    { vm: 'web', whole: true },
    { positions: 'p1-T-', whole: true },
    { positions: 'p2-T-', whole: false },
    { positions: 'p2-T-', whole: false },
  ])
  await peer.end()
})

test('audit verify exits with 1 when an entry is bad', async (t) => {
  const peer = await served()
  t.is((await type(peer, ['audit', 'verify'])).exit, 0)
  await peer.end()
  const row = { peer: 'crane', peerId: 'x', site: 'harbour', self: true, copiedAt: null, boot: 4, entries: 3 }
  const bad = {
    ok: false,
    why: 'it is not what the peer signed',
    badIndex: 3,
    badAt: later(1).at,
    badText: 'x',
  }
  const broken = await served({ 'audit.verify': [{ ...row, ...bad }] })
  const ran = await type(broken, ['audit', 'verify'])
  t.is(ran.exit, 1)
  t.regex(ran.stdout, /harbour\/crane +4 +3 +false +3 +it is not what the peer signed/)
  await broken.end()
})
