/** The table of errors is joined by spreading, so the compiler notices neither a code in two files nor a file that is left out. */
import { globSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { RULES } from '../../protocols/error-rules.ts'

test('each error has one row, and the table has all rows', async (t) => {
  const codes: string[] = []
  for (const file of globSync(join(import.meta.dirname, '../../protocols/errors/*.ts'))) {
    const tables = (await import(file)) as Record<string, object>
    codes.push(...Object.values(tables).flatMap((table) => Object.keys(table)))
  }
  t.deepEqual(codes.toSorted(), Object.keys(RULES).toSorted())
})
