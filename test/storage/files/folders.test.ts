import { statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { makeFolder } from '../../../storage/files/system/folders.ts'
import { folderOf } from '../folder.ts'

test('a folder is made with its parents, once', async (t) => {
  const root = await folderOf(t)
  t.is(makeFolder(join(root, 'a/b/c'), 0o700), join(root, 'a'))
  t.is(statSync(join(root, 'a/b/c')).mode & 0o777, 0o700)
  t.is(makeFolder(join(root, 'a/b/c')), undefined)
  writeFileSync(join(root, 'file'), '')
  t.throws(() => makeFolder(join(root, 'file')), { code: 'EEXIST' })
  t.throws(() => makeFolder(join(root, 'file/a')), { code: 'ENOTDIR' })
})

test('a folder in /proc is refused, although its parent exists', (t) => {
  for (const path of ['/proc/godwit', '/proc/godwit/a/b'])
    t.throws(() => makeFolder(path), { code: 'ENOENT' })
})
