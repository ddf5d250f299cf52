/**
 * A real Debian server with a database on two hosts. It says on its console how many rows it has committed; none of them may be missing
 * later, whatever happens to its host. Under TCG it boots in one to four minutes.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { VmView } from '../../node/rpc/views.ts'
import { ledgerLines, serverImage } from '../guest/server-image.ts'
import { machinesIn, Mesh, must, type Peer, until } from '../e2e/support.ts'

const BOOT_MS = 10 * 60_000

const mesh = new Mesh()
let crane: Peer
let heron: Peer
let id = ''

test.before('a server at one of two sites', async (t) => {
  t.timeout(2 * BOOT_MS)
  const image = await serverImage()
  crane = await mesh.peer('crane', 'harbour', { driver: 'tcg', memoryMiB: 1024 })
  heron = await mesh.peer('heron', 'hill', { driver: 'tcg', memoryMiB: 1024 })
  await mesh.form(crane, heron)
  must(await mesh.godwit(crane, ['image', 'import', 'debian-12', image]))
  const created = await mesh.godwit(crane, [
    'vm',
    'create',
    'till',
    '--image',
    'debian-12',
    '--memory',
    '768MiB',
  ])
  must(created)
  id = (await mesh.ask<VmView[]>(crane, 'vm.list')).find(({ name }) => name === 'till')?.id ?? ''
})
test.after.always(() => mesh.close())

function ledgerOn(peer: Peer): ReturnType<typeof ledgerLines> {
  try {
    return ledgerLines(readFileSync(join(peer.folder, 'machines', id, 'serial.log'), 'utf8'))
  } catch {
    return []
  }
}

const starts = (peer: Peer): number => ledgerOn(peer).filter(({ isStart }) => isStart).length

/** The ledger, once its guest has started that often on this host and then committed a few rows. */
async function ledger(peer: Peer, startsWanted: number): Promise<ReturnType<typeof ledgerLines>> {
  const isWriting = (): boolean => {
    const all = ledgerOn(peer)
    const last = all.findLastIndex(({ isStart }) => isStart)
    return starts(peer) >= startsWanted && all.length - last > 3
  }
  await until('the ledger to be written', () => Promise.resolve(isWriting()), BOOT_MS)
  return ledgerOn(peer)
}

test.serial('a server that loses its power comes back with every row that it had committed', async (t) => {
  t.timeout(2 * BOOT_MS)
  await ledger(crane, 1)
  const [machine] = await machinesIn(crane.folder)
  process.kill(machine?.guest.pid as number, 'SIGKILL')
  const said = await ledger(crane, 2)
  const start = said.findLastIndex(({ isStart }) => isStart)
  t.true((said[start]?.rows ?? 0) >= (said[start - 1]?.rows ?? Infinity))
})

test.serial('a server that moves to another site brings every row that it had committed', async (t) => {
  t.timeout(2 * BOOT_MS)
  must(await mesh.godwit(crane, ['vm', 'move', 'till', '--to', 'heron', '--detach']))
  const here = (): boolean => starts(heron) > 0
  let last = 0
  await until(
    'the server to start at the other site',
    () => {
      last = ledgerOn(crane).at(-1)?.rows ?? last
      return Promise.resolve(here())
    },
    BOOT_MS,
  )
  const first = (await ledger(heron, 1)).find(({ isStart }) => isStart)
  t.true(last > 0 && (first?.rows ?? 0) >= last)
})
