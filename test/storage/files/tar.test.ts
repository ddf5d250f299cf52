import { execFileSync } from 'node:child_process'
import { open, readFile, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import test from 'ava'
import { FileInput, type Member, membersOf } from '../../../storage/files/import/tar.ts'
import { folderOf } from '../folder.ts'

async function membersIn(path: string): Promise<Member[]> {
  const file = await open(path)
  try {
    return await Array.fromAsync(membersOf(new FileInput(file), path))
  } finally {
    await file.close()
  }
}

test('a sparse file is read with its map, and refused when the map is damaged', async (t) => {
  const folder = await folderOf(t)
  const disk = join(folder, 'disk.raw')
  const archive = join(folder, 'disk.tar')
  await writeFile(disk, Buffer.alloc(4096, 7))
  await truncate(disk, 1024 ** 2)
  execFileSync('tar', ['--sparse', '--format=posix', '-C', folder, '-cf', archive, 'disk.raw'])
  const [member] = await membersIn(archive)
  t.is(member?.bytes, 1024 ** 2)
  t.deepEqual(member?.map?.[0], { start: 0, length: 4096 })

  const bytes = await readFile(archive)
  const map = bytes.indexOf('\n0\n4096\n') - 1
  t.true(map > 0 && map % 512 === 0)
  for (const count of ['4000000000', '1000001', 'x']) {
    bytes.fill(0, map, map + 512)
    bytes.write(`${count}\n0\n4096\n`, map)
    await writeFile(archive, bytes)
    await t.throwsAsync(membersIn(archive), { message: /has a sparse file of more than 1000000 pieces/ })
  }
})
