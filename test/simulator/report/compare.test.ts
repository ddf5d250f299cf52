import { chmodSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { comparePage } from '../../../simulator/report/compare-html.ts'
import { compareText } from '../../../simulator/report/compare-text.ts'
import { compare } from '../../../simulator/report/comparison.ts'
import { compareReports } from '../../../simulator/report/compare.ts'
import { isClear } from '../../../simulator/report/spread.ts'
import { checkReportFolder, writeComparison, writeReport } from '../../../simulator/report/write.ts'
import type { Measure, StudyResult } from '../../../simulator/study/result.ts'
import { madeUp } from './made-up.ts'

const measure = (values: Measure['values'], better: Measure['better'] = 'less'): Measure => ({
  key: 'wellS',
  label: 'until all is well again',
  unit: 's',
  better,
  values,
})
const range = (from: number, count: number): number[] => Array.from({ length: count }, (_, at) => from + at)

test('a difference is clear when the seeds alone do not explain it', (t) => {
  const clear = (a: Measure['values'], b: Measure['values']): boolean => isClear(measure(a), measure(b))
  t.true(clear(range(0, 20), range(20, 20)))
  t.false(clear(range(0, 20), range(3, 20)))
  t.false(clear([1, 2, 3], [11, 12, 13]), 'too few runs')
  t.false(clear([1], [2]))
  t.false(clear([], []))
  t.false(clear(range(5, 20).fill(5), range(5, 20).fill(5)))
  t.true(clear(range(0, 20), range(0, 20).fill(50)))
  t.true(
    clear(
      range(0, 20),
      Array.from({ length: 20 }, () => null),
    ),
    'what did not happen is worse than every number',
  )
})

test('two simulations are compared by their medians, and what differs is said', async (t) => {
  const verdict = (a: Measure, b: Measure): string[] => {
    const sides = [a, b].map((each) => madeUp(3, 20, { measures: [each] }))
    const [one = madeUp(3), other = madeUp(3)] = sides
    const { answer, rows } = compare({ name: 'a', study: one }, { name: 'b', study: other })
    return [
      rows[0]?.share.replace('\u00a0', ' ') ?? '',
      rows[0]?.verdict ?? '',
      answer.join(' ').replaceAll('\u00a0', ' '),
    ]
  }
  const low = range(10, 20)
  const high = range(40, 20)
  t.deepEqual(verdict(measure(low), measure(high)), [
    '+150 %',
    'worse',
    'Worse with B: until all is well again, 50 s instead of 20 s.',
  ])
  t.deepEqual(verdict(measure(low, 'more'), measure(high, 'more')).slice(0, 2), ['+158 %', 'better'])
  t.deepEqual(verdict(measure(low, 'neither'), measure(high, 'neither')).slice(0, 2), ['+150 %', 'other'])
  t.deepEqual(verdict(measure(low), measure(range(11, 20))).slice(1), [
    'unclear',
    'No measure differs by more than the spread over the seeds.',
  ])
  t.deepEqual(verdict(measure(low), measure(low)).slice(1), ['same', 'Both give the same figures.'])
  t.deepEqual(verdict(measure(low), measure(low.map(() => null))).slice(0, 2), ['', 'worse'])

  const b: StudyResult = { ...madeUp(4, 3), version: '0.2.0' }
  const comparison = compare({ name: 'old', study: madeUp(3) }, { name: 'new', study: b })
  t.is(comparison.notes.length, 4, comparison.notes.join('\n'))
  t.deepEqual(comparison.files, [
    { name: 'mesh.yaml', lines: ['+   hamar: { peers: 3, up: 50Mbit, down: 200Mbit }'] },
  ])
  const text = await compareText(comparison, { colour: false, width: 80 })
  t.deepEqual(
    text.split('\n').filter((line) => line.length > 80),
    [],
  )
  t.regex(text, /The versions differ: 0\.1\.0 4ed8fd2; then 0\.2\.0 4ed8fd2/)
  t.notRegex(comparePage(comparison, ''), /NaN|undefined|Infinity/)

  const other = { name: 'new', study: { ...b, question: 'leader-lost' } }
  t.throws(() => compare({ name: 'old', study: madeUp(3) }, other), {
    message:
      'old answers backbone-cut, new answers leader-lost: only answers to the same question can be compared',
  })
})

function folderOf(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-report-'))
  t.teardown(() => rmSync(folder, { recursive: true, force: true }))
  return folder
}

test('a report is a folder that can be read again', async (t) => {
  const folder = folderOf(t)
  const out = join(folder, 'new', 'out')
  t.is(await writeReport(out, madeUp(3)), join(out, 'report.html'))
  t.deepEqual(readdirSync(out).toSorted(), ['measures.csv', 'report.html', 'series.csv', 'study.json'])
  t.deepEqual(JSON.parse(readFileSync(join(out, 'study.json'), 'utf8')), madeUp(3))
  await t.notThrowsAsync(checkReportFolder(out))
  await writeReport(out, madeUp(4))
  const comparison = await compareReports(out, join(out, 'study.json'))
  t.deepEqual([comparison.answer, comparison.a.study], [['Both give the same figures.'], madeUp(4)])
  await writeComparison(join(folder, 'compared'), comparison)
  t.deepEqual(readdirSync(join(folder, 'compared')), ['compare.html'])
})

test('folders and files of others are refused in one sentence, and stay as they are', async (t) => {
  const folder = folderOf(t)
  const refused = async (path: string, expected: RegExp): Promise<void> => {
    const message = (await t.throwsAsync(compareReports(path, path)))?.message ?? ''
    t.regex(message, expected)
    t.notRegex(message, /\n/)
  }
  const file = join(folder, 'study.json')
  await refused(join(folder, 'none'), /none: does not exist$/)
  await refused(folder, /has no study\.json: it is not a report of godwit sim$/)
  const { seeds: _, ...cut } = madeUp(3)
  for (const [text, expected] of [
    ['{"format":1,"que', /study\.json is damaged: it is not JSON$/],
    ['null', /is not a report of godwit sim$/],
    ['{"format":2}', /has format 2, and this version of Godwit reads format 1$/],
    [JSON.stringify(cut), /is damaged, or not a report of godwit sim: it\.seeds is not an integer/],
  ] as const) {
    writeFileSync(file, text)
    await refused(folder, expected)
  }
  await t.throwsAsync(writeReport(folder, madeUp(3)), {
    message: /has other files, such as study\.json: name a new folder$/,
  })
  await t.throwsAsync(writeReport(file, madeUp(3)), { message: /study\.json: is not a folder$/ })
  t.deepEqual(readdirSync(folder), ['study.json'])

  const closed = join(folder, 'closed')
  mkdirSync(closed)
  chmodSync(closed, 0o500)
  if (process.getuid?.() !== 0) {
    await t.throwsAsync(writeReport(join(closed, 'out'), madeUp(3)), { message: /permission denied$/ })
    t.deepEqual(readdirSync(closed), [])
  }
})
