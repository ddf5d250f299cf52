/** Real guests that fail their checks or let their watchdog fire, and `godwit wait`. */
import '../own-network.ts'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import test from 'ava'
import { LONG, longSerial } from '../tier.ts'
import { createGuest, finished, importGuest, printed, vmNamed } from './guests.ts'
import { Mesh, must, type Peer, type Ran, until } from './support.ts'
import { freePort } from '../free-port.ts'

/** Writes to the configuration space of the device at 00:1e.0. `out`: the instructions that write the value to port dx. */
// prettier-ignore
const configure = (register: number, out: number[]): number[] => [
  0x66, 0xb8, register, 0xf0, 0x00, 0x80,           // mov eax, 0x8000f000 + register
  0xba, 0xf8, 0x0c, 0x66, 0xef,                     // mov dx, 0xcf8; out dx, eax
  0xba, 0xfc, 0x0c, ...out,                         // mov dx, 0xcfc
]
/** A boot sector that arms the i6300esb for about 2 s, and hangs. */
// prettier-ignore
const HANGS = [
  ...configure(0x60, [0xb8, 0x07, 0x00, 0xef]),     // mov ax, 1 MHz | no interrupt; out dx, ax
  ...configure(0x68, [0xb0, 0x02, 0xee]),           // mov al, enable; out dx, al
  0xfa, 0xf4, 0xeb, 0xfd,                           // cli; hlt; jmp back to hlt
]

const mesh = new Mesh()
let crane: Peer
const godwit = (line: string): Promise<Ran> => mesh.godwit(crane, line.split(' '))

if (LONG) {
  test.before('a peer runs', async () => {
    crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
    await mesh.form(crane)
  })
  test.after.always(() => mesh.close())
}

longSerial('a guest that fails its check is restarted, up to the limit', async (t) => {
  await importGuest(mesh, crane, 'guest')
  const { id } = await createGuest(mesh, crane, 'web', 'guest')
  for (const [line, code, text] of [
    ['wait vm/web --for healthy', 2, /no health check/],
    ['wait web --for armed', 2, /vm protect web --rpo 0/],
    ['wait web', 2, /--for is missing/],
    ['wait vm/shop --for running', 8, /shop/],
    ['wait web --for stopped --timeout 1s', 5, /web: running/],
    ['wait harbour/web vm/shop --for running', 7, /shop/],
    ['vm set web --health tcp:80', 2, /--health tcp:80: its host cannot reach/],
    ['vm set web --health-failures 2', 2, /--health-failures needs a check/],
    ['vm set web --health true --health-start-period 5', 2, /--health-start-period 5: write a duration/],
  ] as const) {
    const ran = await godwit(line)
    t.is(ran.code, code, line)
    t.regex(ran.err, text, line)
  }
  must(await godwit(`vm set web --forward 127.0.0.1:${await freePort()}:80`))
  must(await godwit('vm restart web'))
  const times = '--health-interval 1s --health-timeout 1s --health-start-period 3s'
  must(await godwit(`vm set web --health http:80/hunter2 ${times} --health-failures 2 --health-restarts 1`))
  await until('it is given up', async () => (await vmNamed(mesh, crane, 'web'))?.health?.state === 'given-up')
  t.is(printed(crane, id).filter(({ kind }) => kind === 'boot').length, 3)
  t.is((await godwit('wait vm/web --for healthy --timeout 1s')).code, 5)
  const shown = await Promise.all(['status', 'vm list', 'events'].map(godwit))
  const [status = '', list = '', events = ''] = shown.map(({ out }) => out)
  t.regex(status, /no longer restarted[^]*godwit vm restart harbour\/web --kill/)
  t.regex(list, /given-up/)
  t.regex(events, /web is restarted \(restart 1\): http:80: /)
  t.notRegex(status + list + events, /hunter2/)
  t.log(status, list, events)
  must(await godwit('vm set web --health none'))
  must(await godwit('vm stop web'))
  must(await godwit('wait vm/web --for stopped'))
})

longSerial('a guest whose watchdog fires is restarted', async (t) => {
  const disk = Buffer.alloc(1024 ** 2)
  disk.set(HANGS)
  disk.writeUInt16LE(0xaa55, 510)
  const path = join(mesh.folder, 'hangs.raw')
  await writeFile(path, disk)
  const { job } = await mesh.ask<{ job: string }>(crane, 'image.import', { name: 'hangs', path })
  await finished(mesh, crane, job)
  must(await godwit('vm create dog --image hangs --memory 32MiB --watchdog'))
  await until('it has fired in the next guest', async () => {
    const vm = await vmNamed(mesh, crane, 'dog')
    return vm?.state === 'paused' && vm.health?.state === 'unhealthy' && vm.health.restarts === 1
  })
  t.regex((await godwit('events')).out, /dog is restarted \(restart 1\): its watchdog has fired/)
  must(await godwit('vm stop dog --kill'))
})
