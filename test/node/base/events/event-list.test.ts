/** What an operator finds with `godwit events`. */
import test from 'ava'
import { followEvents } from '../../../../node/features/monitoring/events/follow.ts'
import type { EventView } from '../../../../node/rpc/views.ts'
import { Mesh } from '../../mesh.ts'

test('events are found by VM, peer, site, level and time, and continue after an id', (t) => {
  const mesh = new Mesh([1, 1])
  const vm = mesh.running('web', 'aa-1')
  const events = (params: object): EventView[] =>
    mesh.value('aa-1', 'events', { level: 'info', limit: 100, whole: false, ...params })
  const [started] = events({ vm: 'web' }).filter(({ code }) => code === 'vm-started')
  t.like(started, {
    peer: 'aa-1',
    site: 'aa',
    level: 'info',
    subject: { kind: 'vm', name: 'web', id: vm },
    params: { vm, name: 'web' },
  })
  t.is(started?.cause, String(started?.params['why']))
  t.true(started?.text.startsWith('web runs'))
  const all = events({})
  t.deepEqual(
    all.map(({ at }) => at),
    all.map(({ at }) => at).toSorted(),
  )
  t.deepEqual(events({ site: 'aa', peer: 'aa-1' }), all)
  t.true(events({ level: 'debug' }).length > all.length)
  t.deepEqual(events({ limit: 2 }), all.slice(-2))
  t.deepEqual(events({ since: all.at(-2)?.at }).at(-1), all.at(-1))
  const heard: string[] = []
  const end = followEvents(
    mesh.context('aa-1'),
    { level: 'info', limit: 100, vm: 'web', whole: false },
    (event) => heard.push(event.code),
  )
  mesh.value('aa-1', 'vm.stop', { name: 'web', kill: false })
  mesh.run(10)
  t.deepEqual(
    events({ after: all.at(-1)?.id, vm }).map(({ code }) => code),
    heard,
  )
  t.true(heard.includes('vm-ended'))
  end()
  t.deepEqual(events({ site: 'bb' }), [])
  t.deepEqual([...new Set(events({ site: 'bb', whole: true }).map(({ peer }) => peer))], ['bb-1'])
  const everywhere = events({ whole: true })
  t.deepEqual(new Set(everywhere.map(({ site }) => site)), new Set(['aa', 'bb']))
  t.deepEqual(
    everywhere.map(({ at }) => at),
    everywhere.map(({ at }) => at).toSorted(),
  )
  for (const params of [{ peer: 'zz' }, { site: 'zz' }])
    t.like(mesh.answer('aa-1', 'events', { level: 'info', limit: 1, ...params }), {
      ok: false,
      failure: { code: 'NOT_FOUND' },
    })
})

test('a follower gets what happened at a site that was cut off, late and once, also when it was away itself', (t) => {
  const mesh = new Mesh([1, 2])
  const note = (host: string, text: string): void =>
    mesh.context(host).ports.events.record('host-note', { peer: host, text })
  type Heard = { readonly event: EventView; readonly position: string }
  const follow = (after?: string): { heard: Heard[]; end: () => void } => {
    const heard: Heard[] = []
    const query = { level: 'debug', limit: 100, whole: true, ...(after && { after }) } as const
    const end = followEvents(mesh.context('aa-1'), query, (event, position) =>
      heard.push({ event, position }),
    )
    return { heard, end }
  }
  note('bb-1', 'before')
  mesh.run(5_000)
  const steady = follow()
  const away = follow()
  mesh.run(5_000)
  note('bb-1', 'seen')
  mesh.until('it is heard', () => away.heard.some(({ event }) => event.text === 'seen'))
  away.end()
  mesh.cluster.network.cutSite('bb')
  mesh.run(60_000)
  for (const n of [1, 2, 3]) note('bb-1', `in the cut ${n}`)
  note('aa-1', 'meanwhile')
  mesh.run(90_000)
  t.false(steady.heard.some(({ event }) => event.text.startsWith('in the cut')))
  mesh.cluster.network.heal('bb')
  mesh.run(45_000)
  note('bb-1', 'after')
  mesh.run(15_000)
  const back = follow(away.heard.at(-1)?.position)
  mesh.run(5_000)
  steady.end()
  back.end()
  const late = steady.heard.filter(({ event }) => event.text.startsWith('in the cut'))
  t.deepEqual(
    late.map(({ event }) => event.text),
    ['in the cut 1', 'in the cut 2', 'in the cut 3'],
  )
  t.true(late.every(({ event }) => (event.lateSeconds ?? 0) > 90))
  const ids = steady.heard.map(({ event }) => event.id)
  t.is(new Set(ids).size, ids.length, 'nothing comes twice')
  const everything = [...away.heard, ...back.heard].map(({ event }) => event.id)
  t.deepEqual(everything.toSorted(), ids.toSorted())
  t.false(steady.heard.some(({ event }) => event.text === 'before'))
  t.is(steady.heard.find(({ event }) => event.text === 'meanwhile')?.event.lateSeconds, undefined)
})
