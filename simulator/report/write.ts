/** Writes the folder of a report: report.html, study.json, measures.csv and series.csv. Files are complete or absent. */
import { readFileSync } from 'node:fs'
import { mkdir, readdir, rename, rm, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { GodwitError } from '../../protocols/errors.ts'
import { PARTIAL, syncFolder, writeWhole } from '../../storage/files/system/durable.ts'
import type { StudyResult } from '../study/result.ts'
import { comparePage } from './compare-html.ts'
import type { Comparison } from './comparison.ts'
import { DATA_FILES, STUDY } from './data-files.ts'
import { explained } from './file-errors.ts'
import { reportPage } from './html.ts'
import { makeFolder } from '../../storage/files/system/folders.ts'

const PAGE = 'report.html'
const COMPARISON = 'compare.html'

type Written = { readonly name: string; readonly text: string }

/**
 * Writes a report to a folder that is new, empty, or has an earlier report, which it replaces. Throws USAGE for any other folder.
 *
 * @returns The path of the page.
 */
export async function writeReport(folder: string, study: StudyResult): Promise<string> {
  await checkReportFolder(folder)
  const data = DATA_FILES.map(({ name, text }) => ({ name, text: text(study) }))
  await writeFiles(folder, [{ name: PAGE, text: reportPage(study, style()) }, ...data])
  return join(folder, PAGE)
}

/** Throws if `writeReport` would refuse the folder. Call it before a simulation, which may take minutes. */
export async function checkReportFolder(folder: string): Promise<void> {
  const names = await readdir(folder).catch((error: unknown): string[] => {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return []
    throw explained(error, folder)
  })
  if (names.length === 0 || names.includes(COMPARISON)) return
  if (names.includes(STUDY) && names.includes(PAGE)) return
  throw new GodwitError({
    code: 'USAGE',
    why: `${folder} has other files, such as ${names.toSorted()[0]}: name a new folder`,
  })
}

/**
 * Writes the page of a comparison to a folder.
 * @returns The path of the page.
 */
export async function writeComparison(folder: string, comparison: Comparison): Promise<string> {
  await checkReportFolder(folder)
  await writeFiles(folder, [{ name: COMPARISON, text: comparePage(comparison, style()) }])
  return join(folder, COMPARISON)
}

/**
 * Writes all files to a staging folder and then renames them into place, so that a full disk leaves an earlier report
 * intact.
 */
async function writeFiles(folder: string, files: readonly Written[]): Promise<void> {
  let isNew = false
  const staged = join(folder, `${process.pid}${PARTIAL}`)
  try {
    isNew = makeFolder(folder) !== undefined
    await mkdir(staged)
    for (const { name, text } of files) await writeWhole(join(staged, name), (file) => file.writeFile(text))
    for (const { name } of files) await rename(join(staged, name), join(folder, name))
    await rmdir(staged)
    await syncFolder(folder)
  } catch (error) {
    await rm(staged, { recursive: true, force: true }).catch(() => {})
    // `rmdir` fails if the new folder already has files, and the folder is then kept.
    if (isNew) await rmdir(folder).catch(() => {})
    throw explained(error, folder)
  }
}

const style = (): string =>
  ['../../node/endpoints/status/colours.css', '../../node/endpoints/status/look.css', 'report.css']
    .map((file) => readFileSync(new URL(file, import.meta.url), 'utf8'))
    .join('')
