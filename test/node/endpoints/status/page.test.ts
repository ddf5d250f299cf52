/** From answers to markup, and from one state of the page to the next. */
import test from 'ava'
import { ok } from '../../../../protocols/outcome.ts'
import { pageReader } from '../../../../node/endpoints/status/page-data.ts'
import { filled } from '../../../../node/endpoints/status/page-routes.ts'
import { applyChanges, changesBetween } from '../../../../node/endpoints/status/page/changes.ts'
import { FIRST_LOOK, type PageData } from '../../../../node/endpoints/status/page/data.ts'
import { escapeText, html, put } from '../../../../node/endpoints/status/page/markup.ts'
import { draw } from '../../../../node/endpoints/status/page/parts.ts'
import { shellLine } from '../../../../protocols/wording/shell-quoting.ts'
import { madeMesh, move, repliesOf, type Trouble } from './made-mesh.ts'

const NOW = Date.parse('2026-11-21T12:00:00.000Z')

async function pageOf(trouble: Trouble = {}): Promise<PageData> {
  const replies = repliesOf(madeMesh(NOW, trouble))
  const data = await pageReader((method) =>
    Promise.resolve(ok(replies[method as keyof typeof replies] ?? [])),
  )()
  return data as PageData
}
const all = (data: PageData, look = FIRST_LOOK): string =>
  draw(data, look)
    .map(([, markup]) => markup)
    .join('\n')

test('names stay text, whatever they hold', async (t) => {
  const name = '<script>"&\'`\u202e\u0007\u200b'
  t.is(escapeText(name), '&#60;script&#62;&#34;&#38;&#39;&#96;\ufffd\ufffd\ufffd')
  t.is(escapeText('the guest \u001b[31mcrashed\u001b[0m\n'), 'the guest crashed ')
  t.is(put(html`<b title="${name}">${[name, false, null, 0]}</b>`).match(/<(?!\/?b)/), null)
  const data = await pageOf({
    sites: 4,
    vms: 8,
    change: (vm) => ({ ...vm, name, host: name, state: 'failed', why: name }),
    jobs: [move({ subject: name, site: name, toSite: name, fromPeer: name, toPeer: name, waitsFor: name })],
  })
  const events = [{ id: '1', at: data.asOf, site: name, peer: name, isSeen: true, text: name, cause: name }]
  const sites = data.sites.map((site) => ({ ...site, name }))
  for (const each of [
    { ...data, events },
    { ...data, sites },
  ])
    t.notRegex(all(each), /<script|[^\P{Cc}\n]|[\p{Bidi_Control}\u200b]/u)
})

test('hosts and sites are called reachable, as in the glossary', async (t) => {
  const data = await pageOf()
  const hosts = data.hosts.map((host) => ({ ...host, outOfSightSince: data.asOf }))
  const page = all({ ...data, hosts })
  t.regex(page, /sites reachable[^]*unreachable for/)
  t.notRegex(page, /sight/)
})

test('a command is pasted as it is meant', (t) => {
  t.is(shellLine('godwit', 'vm', 'show', 'hill/web'), 'godwit vm show hill/web')
  t.is(shellLine('a b', "it's", '$(x)'), String.raw`'a b' 'it'\''s' '$(x)'`)
})

test('the server fills every part, and leaves out what the peer does not have', async (t) => {
  const frame =
    '<header id="masthead" class="masthead"></header><table id="vm-table"></table><p id="found"></p>'
  const page = filled(frame, await pageOf())
  t.regex(page, /^<header id="masthead" class="masthead"><span><b>Godwit<\/b> as <bdi>head-office-1/)
  t.is(
    page.match(/<th scope="row">/g)?.length,
    300,
    'all VMs, also above the number at which sites are closed',
  )
  t.notRegex(page, /24 h|undefined|null|NaN/)
  const text = all(await pageOf({ cut: ['arlon'] }))
  t.notRegex(text, /What happened last|undefined|NaN/)
})

test('changes make one state of the page into the next, and are small', async (t) => {
  const before = await pageOf()
  const after = {
    ...(await pageOf({ change: (vm, at) => (at === 7 ? { ...vm, state: 'paused' } : vm), cut: ['arlon'] })),
    events: [],
  }
  const states = [
    {},
    before,
    after,
    { ...before, vms: before.vms.slice(3).toReversed() },
    { ...before, vms: [] },
  ]
  for (const one of states)
    for (const other of states) t.deepEqual(applyChanges(one, changesBetween(one, other)), { ...other })
  const change = await pageOf({ change: (vm, at) => (at === 7 ? { ...vm, state: 'paused' } : vm) })
  const sent = JSON.stringify(changesBetween(before, { ...change, asOf: before.asOf }))
  t.true(sent.length < 1_500, `${sent.length} of ${JSON.stringify(before).length}`)
})

test('300 VMs are drawn within a few milliseconds', async (t) => {
  const data = await pageOf()
  const look = { ...FIRST_LOOK, open: new Set(data.sites.map(({ name }) => name)) }
  const times = Array.from({ length: 9 }, () => {
    const before = process.cpuUsage()
    draw(data, look)
    const { system, user } = process.cpuUsage(before)
    return (system + user) / 1_000
  })
  t.true((times.toSorted((a, b) => a - b)[4] ?? 0) < 50, String(times))
})

test('links that lose packets, and the downtime that a move will have, are seen', async (t) => {
  const data = await pageOf({ jobs: [move({ subject: 'web', expectedStandstillMs: 8_600 })] })
  const links = data.links.map((link, at) => ({ ...link, loss: at === 3 ? 0.04 : 0.003 }))
  const text = all({ ...data, links }).replaceAll('\u00a0', ' ')
  t.regex(text, /37 min left, then down for about 9 s/)
  t.regex(text, /Dotted: loses packets/)
  t.regex(text, /4 % lost/)
  t.notRegex(all(data), /Dotted/)
  const off = { ...data, jobs: data.jobs.map((job) => ({ ...job, phase: 'stopping' })) }
  t.regex(all(off).replaceAll('\u00a0', ' '), /down now<\/span\s*>, for about 9 s/)
})

test('a VM says what it would lose with its host and with its site', async (t) => {
  const at = new Date(Date.now() - 120_000).toISOString()
  const loss = { host: { kind: 'since', at, from: 'replica' }, site: { kind: 'whole' } } as const
  const data = await pageOf({ vms: 1, change: (vm) => ({ ...vm, loss }) })
  t.regex(all(data), /would lose the last 2.min of writes with its host, the whole VM with its site/)
})
