/** Copies of journals get what they lack, page by page, and a journal that was changed is found out. */
import { cp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import Core from 'hypercore'
import { newPrivateKey, peerIdOf, publicKeyIn, seedOf } from '../../../protocols/libp2p/identity.ts'
import type { JournalHead } from '../../../protocols/journal/messages.ts'
import { JOURNAL_AGE_MS_MAX } from '../../../protocols/limits.ts'
import type { Done } from '../../../protocols/outcome.ts'
import { openJournalCopies } from '../../../storage/hypercore/copies.ts'
import { entryCodec } from '../../../storage/hypercore/entries.ts'
import { type HypercoreJournal, openJournal } from '../../../storage/hypercore/journal.ts'
import type { CopyState, JournalCheck, JournalCopies, JournalEntry } from '../../../storage/journal.ts'
import { folderOf } from '../folder.ts'

const privateKey = newPrivateKey()
const seed = seedOf(privateKey)
const owner = peerIdOf(privateKey)

const value = <T>(run: (done: Done<T>) => void): Promise<T> =>
  new Promise((resolve, reject) =>
    run((outcome) =>
      outcome.ok ? resolve(outcome.value) : reject(new Error(JSON.stringify(outcome.failure))),
    ),
  )

function opened(t: ExecutionContext, folder: string, boot: number): HypercoreJournal {
  const journal = openJournal({ folder, seed, boot })
  t.teardown(() => journal.close())
  return journal
}

const entry = (n: number): JournalEntry => ({
  atMs: 1_800_000_000_000 + n,
  kind: 'started',
  subject: 'vm',
  text: `entry ${n} ${'x'.repeat(n % 90)}`,
  n,
  code: 'vm-started',
  level: 'info',
  params: { name: 'web' },
})

const tailOf = (journal: Pick<HypercoreJournal, 'tail'>, limit = 1_000): Promise<JournalEntry[]> =>
  value((done) => journal.tail(limit, done))

/** Sends pages until the copy lacks nothing, as JournalCopying does; how many, and why an older copy was put aside. */
async function copying(
  journal: HypercoreJournal,
  copies: JournalCopies,
): Promise<{ pages: number; replaced: string | undefined }> {
  const head = await value<JournalHead | undefined>((done) => journal.head(done))
  let { position, replaced } = await value<CopyState>((done) => copies.position(owner, head, done))
  for (let pages = 0; ; pages++) {
    const page = await value<Uint8Array | undefined>((done) => journal.page(position, done))
    if (page === undefined) return { pages, replaced }
    const added = await value<CopyState>((done) => copies.add(owner, page, done))
    position = added.position
    replaced ??= added.replaced
  }
}
const copy = async (journal: HypercoreJournal, copies: JournalCopies): Promise<number> => {
  const { pages, replaced } = await copying(journal, copies)
  if (replaced !== undefined) throw new Error(replaced)
  return pages
}

async function both(t: ExecutionContext) {
  const folder = await folderOf(t)
  const copies = openJournalCopies({ folder: join(folder, 'copies'), keyOf: publicKeyIn, wallMs: () => 7 })
  return { folder, copies, copied: { tail: copies.tail.bind(copies, owner) } }
}

test('a copy gets each entry once, over several starts of the peer', async (t) => {
  const { copied, copies, folder } = await both(t)
  const first = opened(t, folder, 1)
  let n = 0
  // Trees of all forms: full ones, and those with several roots.
  for (const more of [1, 1, 2, 5, 1, 8, 13, 70, 1]) {
    for (const end = n + more; n < end; n++) first.append(entry(n))
    t.true((await copy(first, copies)) > 0)
    t.is(await copy(first, copies), 0)
  }
  await first.close()
  const second = opened(t, folder, 5)
  second.append(entry(n++))
  await copy(second, copies)
  const all = Array.from({ length: n }, (_, at) => entry(at))
  t.deepEqual(await tailOf(copied), all)
  t.deepEqual(await tailOf(second), all)
  t.deepEqual(await value((done) => copies.list(done)), [{ peer: owner, atMs: 7 }])
  const checks = await value<JournalCheck[]>((done) => copies.check(owner, done))
  // The second begins with what it says of the first.
  t.deepEqual(checks, [
    { boot: 1, entries: n - 1 },
    { boot: 5, entries: 2 },
  ])
  t.deepEqual(await value((done) => second.check(done)), checks)
})

test('old entries are dropped, and the others can still be checked and copied', async (t) => {
  const { copied, copies, folder } = await both(t)
  const journal = opened(t, folder, 1)
  const oldMs = entry(0).atMs - JOURNAL_AGE_MS_MAX - 10_000
  for (let n = 0; n < 1_500; n++) {
    journal.append({ ...entry(n), atMs: oldMs + n })
    if (n % 500 === 499) await tailOf(journal, 0)
  }
  for (let n = 1_500; n < 1_800; n++) journal.append(entry(n))
  const [first] = await value<JournalEntry[]>((done) =>
    journal.tail(1, done, { wanted: ({ n = 0 }) => n < 800 }),
  )
  // So many stay in any case, because the clock may be wrong.
  t.is(first?.n, 799)
  t.deepEqual(await value((done) => journal.tail(1, done, { wanted: ({ n = 0 }) => n < 768 })), [])
  const [check] = await value<JournalCheck[]>((done) => journal.check(done))
  t.is(check?.bad, undefined)
  t.true((check?.entries ?? 0) < 1_800 - 700)
  const page = await value<Uint8Array | undefined>((done) => journal.page(undefined, done))
  await value((done) => copies.add(owner, page ?? new Uint8Array(), done))
  const [oldest] = await tailOf(copied)
  t.true((oldest?.n ?? 0) >= 768)
  t.is(oldest?.atMs, oldMs + (oldest?.n ?? 0))
})

test('a page that the peer has not signed is refused', async (t) => {
  const { copies, folder } = await both(t)
  const journal = opened(t, folder, 1)
  for (let n = 0; n < 5; n++) journal.append(entry(n))
  const page = await value<Uint8Array | undefined>((done) => journal.page(undefined, done))
  const text = Buffer.from(page ?? [])
  const changed = Buffer.from(text)
  changed.write('entry 9', text.indexOf('entry 3'))
  await t.throwsAsync(value((done) => copies.add(owner, changed, done)))
  const other = peerIdOf(newPrivateKey())
  await t.throwsAsync(
    value((done) => copies.add(other, text, done)),
    { message: /signature of the peer/ },
  )
  await copy(journal, copies)
  t.deepEqual(await value((done) => copies.check(owner, done)), [{ boot: 1, entries: 5 }])
  // A damaged copy is dropped, and made again.
  const path = join(folder, 'copies', owner, '00000001', 'db')
  await rm(path, { recursive: true })
  t.is(await copy(journal, copies), 1)
  t.is((await tailOf({ tail: copies.tail.bind(copies, owner) })).length, 5)
})

test('the first bad entry is named, and so is a journal that is missing or cut', async (t) => {
  const folder = await folderOf(t)
  for (let boot = 1; boot <= 4; boot++) {
    const journal = opened(t, folder, boot)
    for (let n = 0; n < 4; n++) journal.append(entry(n))
    await journal.close()
  }
  const pathOf = (boot: number): string => join(folder, `0000000${boot}`)
  const changed = new Core(Core.defaultStorage(pathOf(4), { allowBackup: true })) as Core & {
    core: {
      storage: { write(): { putBlock(index: number, value: Uint8Array): void; flush(): Promise<void> } }
    }
  }
  await changed.ready()
  const write = changed.core.storage.write()
  write.putBlock(3, entryCodec.encode({ ...entry(2), text: 'nothing happened' }))
  await write.flush()
  await changed.close()
  await rm(pathOf(2), { recursive: true })
  const last = opened(t, folder, 5)
  t.like(await value((done) => last.check(done)), [
    { boot: 1, entries: 4 },
    { boot: 2, bad: { why: 'the journal of this boot is missing' } },
    { boot: 3, entries: 5 },
    {
      boot: 4,
      entries: 3,
      bad: { index: 3, atMs: entry(2).atMs, text: 'nothing happened', why: 'it is not what the peer signed' },
    },
  ])
  // In place of another one.
  await rm(pathOf(3), { recursive: true })
  await cp(pathOf(1), pathOf(3), { recursive: true })
  t.like((await value<JournalCheck[]>((done) => last.check(done)))[1], {
    boot: 3,
    bad: { why: 'another key has signed it' },
  })
})

test('the copy of a journal that was replaced is kept, and reported', async (t) => {
  /** What the peer has after the restore of its data folder, which was saved in its second start. */
  const replaced = async (starts: number, last: number, boot: number): Promise<string | undefined> => {
    const { copied, copies, folder } = await both(t)
    const here = join(folder, 'journal')
    const saved = join(folder, 'saved')
    let n = 0
    const run = async (at: number, count: number, stepMs = 1): Promise<string | undefined> => {
      const journal = opened(t, here, at)
      for (const end = n + count; n < end; n++)
        journal.append({ ...entry(n), atMs: entry(0).atMs + n * stepMs })
      const found = await copying(journal, copies)
      await journal.close()
      return found.replaced
    }
    t.is(await run(1, 5), undefined)
    await cp(here, saved, { recursive: true })
    for (let at = 2; at <= starts; at++) t.is(await run(at, 6), undefined)
    const before = await tailOf(copied)
    await rm(here, { recursive: true })
    await cp(saved, here, { recursive: true })
    const why = await run(boot, last)
    if (why === undefined) return undefined
    // Nothing that was copied is lost, and the new journal is copied as well.
    const all = new Set((await tailOf(copied)).map((each) => each.n))
    t.true(before.every((each) => all.has(each.n)) && all.has(n - 1))
    const checks = await value<JournalCheck[]>((done) => copies.check(owner, done))
    t.regex(checks.find(({ bad }) => bad)?.bad?.why ?? '', /this copy of the older one is kept/)
    t.is(checks.at(-1)?.bad, undefined)
    t.is(await run(boot + 1, 1), undefined, 'it is reported once')
    return why
  }
  t.regex((await replaced(3, 2, 2)) ?? '', /ends before the copy does/)
  t.regex((await replaced(2, 9, 2)) ?? '', /another history/)
  t.regex((await replaced(3, 2, 7)) ?? '', /knows nothing of its newest starts/)
})
