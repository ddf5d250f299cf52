/** The guest of uefi-linux.sh in a mesh of real peers: its shell, and a number in its TPM. */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { VmView } from '../../node/rpc/views.ts'
import { type Mesh, must, type Peer, until } from '../e2e/support.ts'

/** Firmware and kernel take most of a minute in the emulator of a busy machine. */
export const BOOT_MS = 400_000

/** Commands of TPM 2.0 for four bytes at one index of its memory, as its owner with an empty password. */
const OWNER = '40000001'
const INDEX = '01500016'
const PASSWORD = '00000009400000090000000000'
const command = (rest: string): string => `8002${(6 + rest.length / 2).toString(16).padStart(8, '0')}${rest}`
const DEFINE = command(`0000012a${OWNER}${PASSWORD}0000000e${INDEX}000b0002000200000004`)
const READ = command(`0000014e${OWNER}${INDEX}${PASSWORD}00040000`)
const writing = (hex: string): string => command(`00000137${OWNER}${INDEX}${PASSWORD}0004${hex}0000`)

export class UefiLinux {
  readonly #mesh: Mesh
  readonly #name: string
  #lines = 0

  constructor(mesh: Mesh, name: string) {
    this.#mesh = mesh
    this.#name = name
  }

  /** By the word of the host itself. */
  async place(): Promise<{ host: Peer; id: string }> {
    let found: { host: Peer; id: string } | undefined
    await until(`${this.#name} to run`, async () => {
      for (const host of this.#mesh.peers.filter(({ process }) => process !== undefined))
        for (const vm of await this.#mesh.ask<VmView[]>(host, 'vm.list'))
          if (vm.name === this.#name && vm.host === host.name && vm.state === 'running')
            found = { host, id: vm.id }
      return found !== undefined
    })
    return found as { host: Peer; id: string }
  }

  /** Runs `start`, and waits until a console has printed `text` once more than before. */
  async boots(start: () => Promise<unknown>, text = 'guest: ready'): Promise<void> {
    const count = (file: string): number => readFileSync(file, 'latin1').split(text).length - 1
    const logs = globSync(join(this.#mesh.folder, '*/machines/*/serial.log'))
    const before = new Map(logs.map((file) => [file, count(file)]))
    await start()
    const file = await this.#log()
    await until(`${this.#name} to print ${text}`, () => count(file) > (before.get(file) ?? 0), BOOT_MS)
  }

  /** @returns The words that the line prints. */
  async sh(line: string): Promise<string> {
    const { host } = await this.place()
    const file = await this.#log()
    const n = ++this.#lines
    const input = `echo "<"${n} $(${line}) ">"\n`
    must(await this.#mesh.godwit(host, ['vm', 'console', this.#name], { input }))
    const answer = (): string | undefined =>
      new RegExp(`<${n} (.*)>`).exec(readFileSync(file, 'latin1'))?.[1]?.trim()
    await until(`the answer to ${line}`, () => answer() !== undefined)
    return answer() ?? ''
  }

  /** @param hex Eight digits. */
  async store(hex: string): Promise<void> {
    await this.#tpm(DEFINE)
    await this.#tpm(writing(hex))
  }

  async stored(): Promise<string> {
    return (await this.#tpm(READ)).slice(32, 40)
  }

  #tpm(hex: string): Promise<string> {
    return this.sh(
      `exec 3<>/dev/tpm0; echo ${hex} | xxd -r -p >&3; dd bs=4096 count=1 status=none <&3 | xxd -p`,
    )
  }

  async #log(): Promise<string> {
    const { host, id } = await this.place()
    return join(host.folder, 'machines', id, 'serial.log')
  }
}
