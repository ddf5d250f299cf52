/** A real guest that has written much since its synchronous copy was made moves live to its standby, with Debian 13's QEMU. */
import { readdirSync, readFileSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { JobView, MoveForecast } from '../../../node/rpc/views.ts'
import { finished, vmNamed } from '../../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'

useQemu10()

const MIB = 1024 ** 2

/** Waits for a byte on its serial port, writes 24 MiB of noise to its disk, and prints `!`. */
// prettier-ignore
const WRITER = [
  0x31, 0xc0, 0x8e, 0xd8, 0x8e, 0xc0, 0x8e, 0xd0,   // xor ax, ax; mov ds, ax; mov es, ax; mov ss, ax
  0xbc, 0x00, 0x7c, 0xfc, 0xfb,                     // mov sp, 0x7c00; cld; sti
  0x88, 0x16, 0xf0, 0x7c,                           // mov [drive], dl
  0xf4, 0xba, 0xfd, 0x03, 0xec,                     // wait: hlt; mov dx, LSR; in al, dx
  0xa8, 0x01, 0x74, 0xf7,                           // test al, DR; jz wait
  0x66, 0xbb, 0x01, 0x00, 0x00, 0x00,               // mov ebx, 1
  0xbf, 0x00, 0x80, 0xb9, 0x00, 0x20,               // next: mov di, 0x8000; mov cx, 8192
  0x66, 0x69, 0xdb, 0x0d, 0x66, 0x19, 0x00,         // fill: imul ebx, ebx, 1664525
  0x66, 0x43, 0x66, 0x89, 0xd8, 0x66, 0xab,         // inc ebx; mov eax, ebx; stosd
  0xe2, 0xf0,                                       // loop fill
  0xbe, 0x00, 0x7d, 0x8a, 0x16, 0xf0, 0x7c,         // mov si, packet; mov dl, [drive]
  0xb8, 0x00, 0x43, 0xcd, 0x13,                     // mov ax, 0x4300 (extended write); int 0x13
  0x83, 0x06, 0x08, 0x7d, 0x40,                     // add word [packet's sector], 64
  0x81, 0x3e, 0x08, 0x7d, 0x00, 0xd0, 0x72, 0xd1,   // cmp word [packet's sector], 0xd000; jb next
  0xba, 0xf8, 0x03, 0xb0, 0x21, 0xee,               // mov dx, COM1; mov al, '!'; out dx, al
  0xf4, 0xeb, 0xfd,                                 // halt: hlt; jmp halt
]
/** At 0x7d00: 64 sectors from 0x8000 to sector 0x1000. */
const PACKET = [0x10, 0x00, 0x40, 0x00, 0x00, 0x80, 0x00, 0x00, 0x00, 0x10]

function writeDisk(path: string): void {
  const sector = Buffer.alloc(512)
  sector.set(WRITER)
  sector.set(PACKET, 0x100)
  sector.writeUInt16LE(0xaa55, 510)
  writeFileSync(path, sector)
  truncateSync(path, 64 * MIB)
}

const mesh = new Mesh()
test.after.always(() => mesh.close())

test('the move sends next to nothing of the disk, and the old host becomes the standby', async (t) => {
  t.timeout(600_000)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const heron = await mesh.peer('heron', 'harbour', { driver: 'tcg' })
  await mesh.form(crane, heron)
  const path = join(mesh.folder, 'writer.raw')
  writeDisk(path)
  const job = async (at: Peer, method: 'image.import' | 'vm.move', params: object): Promise<JobView> =>
    finished(mesh, at, (await mesh.ask<{ job: string }>(at, method, params)).job)
  await job(crane, 'image.import', { name: 'writer', path })
  for (const line of ['vm create web --image writer --memory 32MiB --cpus 1', 'vm protect web --rpo 0'])
    must(await mesh.godwit(crane, line.split(' ')))
  const { host: name, id = '' } = (await vmNamed(mesh, crane, 'web')) ?? {}
  const [host, standby] = name === 'crane' ? [crane, heron] : [heron, crane]
  const untilPaired = (at: Peer, other: Peer): Promise<unknown> =>
    until(
      'a copy in sync',
      async () => {
        const copy = (await vmNamed(mesh, at, 'web'))?.copy
        return copy?.state === 'in-sync' && copy.at === other.name
      },
      120_000,
    )
  await untilPaired(host, standby)
  await mesh.godwit(host, ['vm', 'console', 'web'], { input: 'w' })
  const serial = join(host.folder, 'machines', id, 'serial.log')
  await until('the guest to have written', () => readFileSync(serial, 'latin1').endsWith('!'), 120_000)

  const moved = await job(host, 'vm.move', { name: 'web', to: standby.name, mode: 'live' })
  t.log(
    `${moved.dedupBytes} bytes of the disk, ${moved.wireBytes} in all, paused for ${moved.standstillMs} ms`,
  )
  t.like(moved, { state: 'done', result: { mode: 'live' } })
  t.true(moved.dedupBytes < MIB && moved.wireBytes < 2 * MIB)
  await untilPaired(standby, host)
  const back = await mesh.ask<MoveForecast>(standby, 'vm.forecast', {
    name: 'web',
    to: host.name,
    mode: 'live',
  })
  t.true(back.wireBytes < 2 * MIB, `${back.wireBytes}`)
  const exported = join(mesh.folder, 'moved')
  must(await mesh.godwit(standby, ['vm', 'export', 'web', exported, '--format', 'raw']))
  // The first value of the noise, and its last sector.
  const disk = readFileSync(join(exported, readdirSync(exported).find((file) => file.endsWith('.raw')) ?? ''))
  t.is(disk.readUInt32LE(0x1000 * 512), 1_664_526)
  t.true(disk.subarray(0xcfff * 512, 0xd000 * 512).some((byte) => byte !== 0))
})
