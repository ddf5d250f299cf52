/** How QEMU is told to open the files of a disk. */
import { mkdirSync, statfsSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import ava from 'ava'
import { hasIoUring, tryingRing, withAccess } from '../../../../node/drivers/qemu/disks/files/file-access.ts'
import type { Qmp } from '../../../../node/drivers/qemu/qmp.ts'
import { noise } from '../../../noise.ts'
import { folderOf } from '../../../storage/folder.ts'
import { applied, HeldHost, MIB } from './held-host.ts'
import { vmNumber } from './machines.ts'

const VM = vmNumber(1)
const PROGRAM = 'qemu-system-x86_64'
const EXT4_OR_XFS = [0xef53, 0x5846_5342]
const isPossible = EXT4_OR_XFS.includes(statfsSync(tmpdir()).type) && (await hasIoUring(PROGRAM))
const test = isPossible ? ava.serial : ava.serial.skip

test('the overlay and the own base of a disk get io_uring and direct I/O, and its other files neither', async (t) => {
  t.timeout(120_000)
  const folder = await folderOf(t)
  const host = await HeldHost.open(join(folder, 'host'), { scratch: join(folder, 'scratch') })
  t.teardown(() => host.close())
  const first = noise(40 * MIB, 1)
  const image = await host.import(first)
  const path = await host.prepare(VM, image)
  const files = async (): Promise<unknown[]> => {
    const { under = [], ...top } = await withAccess({ path, format: 'qcow2' }, PROGRAM)
    return [top, ...under].map((file) => [basename(file.path), file.hasRing, file.isDirect])
  }
  t.deepEqual(await files(), [
    ['disk0.qcow2', true, true],
    [`${image}.raw`, false, false],
  ])

  await host.start(VM, image)
  const qmp = host.qmpOf(VM) as Qmp
  const execute = qmp.execute.bind(qmp)
  const added: string[] = []
  qmp.execute = (command, args, ...rest) => {
    if (command === 'blockdev-add') added.push(JSON.stringify(args))
    return execute(command, args, ...rest)
  }
  const writes = [{ at: 0, bytes: 36 * MIB, seed: 2 }]
  await host.write(VM, writes)
  t.is(await host.merge(VM), 1)
  const count = (text: string): number => added.join().split(text).length - 1
  t.is(count('"aio":"io_uring"'), count('"direct":true'))
  t.true(count('"aio":"io_uring"') >= 2)
  t.true(added.length >= 3)
  t.true((await host.readByGuest(VM)).equals(applied(first, writes)))
  t.deepEqual(await files(), [
    ['disk0.qcow2', true, true],
    ['disk0.1.qcow2', false, false],
    ['disk0.1.raw', true, true],
  ])
})

test('a QEMU without io_uring gets threads', async (t) => {
  const folder = await folderOf(t)
  mkdirSync(join(folder, 'bin'))
  writeFileSync(join(folder, 'bin', PROGRAM), '#!/bin/sh\nexit 1\n', { mode: 0o755 })
  const path = join(folder, 'disk.raw')
  writeFileSync(path, Buffer.alloc(MIB))
  const { PATH } = process.env
  process.env['PATH'] = `${join(folder, 'bin')}:${PATH}`
  t.teardown(() => void (process.env['PATH'] = PATH))
  t.like(await withAccess({ path, format: 'raw' }, PROGRAM), { hasRing: false, isDirect: true })

  const tried: boolean[] = []
  await tryingRing(async (hasRing) => {
    tried.push(hasRing)
    if (hasRing) throw new Error('this build has no io_uring')
  })
  t.deepEqual(tried, [true, false])
})
