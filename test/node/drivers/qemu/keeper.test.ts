import { spawn } from 'node:child_process'
import { readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import test from 'ava'
import { readTail } from '../../../../node/drivers/common/machine-folder.ts'
import { realUntil } from '../../../contracts/until.ts'
import { folderOf } from '../../../storage/folder.ts'

const MIB = 1024 * 1024
const KEEPER = join(import.meta.dirname, '../../../../node/drivers/common/keeper.sh')

test('a long log is truncated, and its newest lines can still be read', async (t) => {
  const folder = await folderOf(t)
  const long = join(folder, 'serial.log')
  const short = join(folder, 'keeper.log')
  await writeFile(long, `${'x'.repeat(9 * MIB)}\nthe newest line\n`)
  await writeFile(short, 'short\n')
  const trimmer = spawn('sh', [KEEPER, '--trim', folder], { stdio: 'ignore' })
  t.teardown(() => trimmer.kill('SIGKILL'))
  let bytes = Infinity
  await realUntil(() => {
    void stat(long).then(({ size }) => (bytes = size))
    return bytes === 0
  }, 5_000)
  t.is((await stat(`${long}.1`)).size, MIB)
  t.is(await readFile(short, 'utf8'), 'short\n')

  // QEMU opens the log for appending, so its next line goes to the new end.
  await writeFile(long, 'and one more\n', { flag: 'a' })
  const tail = await readTail(long, 64 * 1024)
  t.true(tail.endsWith('x\nthe newest line\nand one more\n'))
  t.is(tail.length, 64 * 1024)
})
