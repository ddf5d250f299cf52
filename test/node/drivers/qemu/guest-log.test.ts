/** A reader of the serial log gets all of it once, whatever becomes of the files. */
import { appendFileSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { readLog, writeEarlierLog } from '../../../../node/drivers/common/guest-log.ts'
import { machineFolder, type MachineFolder } from '../../../../node/drivers/common/machine-folder.ts'
import { vmNumber } from './machines.ts'

function folders(t: ExecutionContext, count: number): MachineFolder[] {
  const root = mkdtempSync(join(tmpdir(), 'godwit-log-'))
  t.teardown(() => rmSync(root, { recursive: true }))
  return Array.from({ length: count }, (_, n) => {
    const folder = machineFolder(join(root, String(n)), vmNumber(1))
    mkdirSync(folder.path, { recursive: true })
    return folder
  })
}

/** Reads on from `cursor` until there is no more. */
async function readOn(
  folder: MachineFolder,
  cursor: string,
): Promise<{ text: string; cursor: string; isCut: boolean }> {
  let text = ''
  let isCut = false
  let after = cursor
  for (;;) {
    const part = await readLog(folder, after)
    text += part.text
    isCut ||= part.isCut
    after = part.cursor
    if (!part.hasMore) return { text, cursor: after, isCut }
  }
}

test('characters arrive whole, and long output in parts', async (t) => {
  const [folder] = folders(t, 1) as [MachineFolder]
  const first = await readLog(folder, '')
  t.like(first, { text: '', isCut: false })
  const euro = Buffer.from('Preis: 5 €\r\n')
  writeFileSync(folder.serialLog, euro.subarray(0, 10))
  const cut = await readLog(folder, first.cursor)
  t.is(cut.text, 'Preis: 5 ')
  appendFileSync(folder.serialLog, euro.subarray(10))
  const rest = await readLog(folder, cut.cursor)
  t.is(rest.text, '€\r\n')
  const long = Array.from({ length: 30_000 }, (_, n) => `zeile ${n} ä\n`).join('')
  appendFileSync(folder.serialLog, long)
  t.is((await readOn(folder, rest.cursor)).text, long)
})

test('nothing is lost when the keeper empties the log, or the VM moves', async (t) => {
  const [old, next] = folders(t, 2) as [MachineFolder, MachineFolder]
  const lines = (from: number, to: number): string =>
    Array.from({ length: to - from }, (_, n) => `count=${from + n}\n`).join('')
  writeFileSync(old.serialLog, lines(0, 100))
  const { cursor } = await readOn(old, '')
  appendFileSync(old.serialLog, lines(100, 200))
  // As keeper.sh does.
  renameSync(old.serialLog, `${old.serialLog}.1`)
  writeFileSync(old.serialLog, lines(200, 250))
  const after = await readOn(old, cursor)
  t.is(after.text, lines(100, 250))

  appendFileSync(old.serialLog, lines(250, 260))
  await writeEarlierLog(next, Buffer.from((await readLog(old, '')).text))
  writeFileSync(next.serialLog, lines(260, 270))
  const moved = await readOn(next, after.cursor)
  t.is(moved.text, lines(250, 270))
  t.false(moved.isCut)
  appendFileSync(next.serialLog, lines(270, 271))
  t.is((await readOn(next, moved.cursor)).text, lines(270, 271))
})

test('a position that is not there any more shows the end, and says so', async (t) => {
  const [folder] = folders(t, 1) as [MachineFolder]
  writeFileSync(folder.serialLog, 'one\n')
  const { cursor } = await readLog(folder, '')
  writeFileSync(folder.serialLog, 'another\nguest\n')
  t.like(await readLog(folder, cursor), { text: 'another\nguest\n', isCut: true })
  t.like(await readLog(folder, '../../x'), { text: 'another\nguest\n', isCut: false })
})
