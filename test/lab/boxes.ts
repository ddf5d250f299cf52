/** Real peers that join without a keyboard. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { counted, createGuest, importGuest, newest, vmNamed } from '../e2e/guests.ts'
import { killGuests, type Mesh, must, type Peer, until } from '../e2e/support.ts'

/** A box as it leaves the shelf. */
export async function newBox(mesh: Mesh, name: string, options: Parameters<Mesh['peer']>[2] = {}) {
  const box = await mesh.peer(name, '', options)
  return { box, token: shelve(box) }
}

/** Takes a peer's name away, and gives it an empty folder for its token. @returns The path for the token. */
export function shelve(box: Peer): string {
  const joinDir = `${box.folder}-join`
  mkdirSync(joinDir)
  writeFileSync(box.config, readFileSync(box.config, 'utf8').replace(/^name: .*/m, `joinDir: ${joinDir}`))
  return join(joinDir, 'token')
}

export function commandsOf(mesh: Mesh) {
  const type = async (at: Peer, line: string): Promise<string> => {
    const { err, out } = must(await mesh.godwit(at, line.split(' ')))
    return out + err
  }
  const shows = (at: Peer, line: string, what: RegExp): Promise<unknown> =>
    until(`${line} to show ${what}`, async () => what.test((await mesh.godwit(at, line.split(' '))).out))
  return { shows, type }
}

/**
 * The only box of a limited shop dies, and a spare runs its counting guest from the replica at the office.
 * @returns `ms`: from the start of the spare's peer to its guest's first line. `least`: a count that the replica has.
 */
export async function replaceOnlyBox(mesh: Mesh) {
  const { shows, type } = commandsOf(mesh)
  const old = await mesh.peer('box', 'shop', { driver: 'tcg' })
  const office = await mesh.peer('office', 'office')
  await mesh.form(office, old)
  await importGuest(mesh, old, 'guest')
  const { id } = await createGuest(mesh, old, 'till', 'guest')
  await type(old, 'vm protect till --replica office --rpo 15s')
  const least = await counted(old, id, newest(old, id) + 5)
  const since = new Date().toISOString()
  await until('a replica', async () => ((await vmNamed(mesh, old, 'till'))?.safeAt ?? '') > since)
  await type(office, 'site limit shop --yes')
  await shows(office, 'raft list', /site\/shop/)
  await mesh.kill(old)
  await killGuests(old)
  await shows(office, 'status', /token\s+create\s+--replaces/)

  const { box: spare, token } = await newBox(mesh, 'spare', { driver: 'tcg' })
  const made = must(await mesh.godwit(office, 'token create --replaces shop/box --force --yes'.split(' ')))
  writeFileSync(token, made.out)
  const startedMs = performance.now()
  mesh.launch(spare)
  await counted(spare, id, 1)
  return { id, least, ms: performance.now() - startedMs, office, old, spare, warning: made.err }
}
