import { chmodSync, mkdirSync, mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { openFolder } from '../../../../node/cluster/data-folder/open.ts'

test('a new data folder is accessible to its owner only, an existing one to its owner and group', async (t) => {
  const place = mkdtempSync(join(tmpdir(), 'godwit-folder-'))
  t.teardown(() => rmSync(place, { recursive: true }))
  const found = join(place, 'found')
  mkdirSync(found)
  chmodSync(found, 0o755)
  for (const [folder, mode] of [
    [found, 0o750],
    [join(place, 'made'), 0o700],
  ] as const) {
    const opened = await openFolder(folder)
    t.true(opened.ok)
    if (opened.ok) await opened.value.store.close()
    t.is(statSync(folder).mode & 0o777, mode)
  }
})
