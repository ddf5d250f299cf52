/** Reads two reports, and compares them. */
import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { GodwitError } from '../../protocols/errors.ts'
import { compare, type Comparison, type Side } from './comparison.ts'
import { STUDY } from './data-files.ts'
import { explained } from './file-errors.ts'
import { parseStudy } from './read-study.ts'

/** Compares two reports. Each of `a` and `b` is the path of a report's folder, or of its study.json. */
export async function compareReports(a: string, b: string): Promise<Comparison> {
  return compare(await readSide(a), await readSide(b))
}

/** The largest study.json that is read. A larger file does not fit into a Node string. */
const BYTES_MAX = 512 * 1024 ** 2 - 1024

async function readSide(path: string): Promise<Side> {
  try {
    const isFolder = (await stat(path)).isDirectory()
    const file = isFolder ? join(path, STUDY) : path
    const { size } = await stat(file).catch((error: unknown) => {
      if (!isFolder || (error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
      throw new GodwitError({
        code: 'USAGE',
        why: `${path} has no ${STUDY}: it is not a report of godwit sim`,
      })
    })
    if (size > BYTES_MAX) throw new GodwitError({ code: 'USAGE', why: `${file} is too large for a report` })
    return { name: path, study: parseStudy(await readFile(file, 'utf8'), file) }
  } catch (error) {
    throw explained(error, path)
  }
}
