import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import test from 'ava'
import { openSource } from '../../../../node/cli/imports/recognition.ts'
import type { WorkFiles } from '../../../../node/cli/imports/work-files.ts'
import { ByteStream } from '../../../../storage/files/import/byte-stream.ts'

const CONFIG = 'name: files\nvirtio0: fast:vm-230-disk-0\nvirtio1: bulk:vm-230-disk-0\n'

test('disks of one name on two Proxmox storages are told apart by their folders, or refused', async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'godwit-storages-'))
  t.teardown(() => rmSync(root, { recursive: true }))
  for (const [folder, bytes] of Object.entries({ fast: 512, bulk: 1_024, other: 512 })) {
    mkdirSync(join(root, folder))
    writeFileSync(join(root, folder, 'vm-230-disk-0'), Buffer.alloc(bytes))
  }
  const open = (...names: string[]) => {
    const places = { file: undefined, folders: names.map((name) => join(root, name)) }
    return openSource(new ByteStream(Readable.from([Buffer.from(CONFIG)])), places, {} as WorkFiles)
  }
  t.like((await open('bulk', 'fast')).vm.disks, [{ bytes: 512 }, { bytes: 1_024 }])
  await t.throwsAsync(open('fast'), { message: /two of its disks/ })
  await t.throwsAsync(open('fast', 'other'), { message: /a folder named bulk/ })
})
