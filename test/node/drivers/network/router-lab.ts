/** Hosts with real routers (router-host.ts), and namespaces as their guests (guest.pl). */
import type { ChildProcessWithoutNullStreams as Child } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { LocalCard, RouterPlan } from '../../../../node/drivers/network/router.ts'
import type { Machine } from '../../../lab/machine.ts'
import type { Calls } from './router-host.ts'

export const GUEST = `perl ${join(import.meta.dirname, 'guest.pl')}`
const TAPS = `perl ${join(import.meta.dirname, '../../../../node/drivers/qemu/network-taps.pl')} ${process.arch === 'arm64' ? 268 : 308}`

/** All have one MAC, as a fork and its original do. */
export const cardOf = (vm: string, address: string): LocalCard => ({
  vm,
  name: vm,
  address,
  mac: '52:54:00:00:00:01',
})

export const planOf = (parts: Partial<RouterPlan>): RouterPlan => ({
  id: '1',
  name: 'shop',
  subnet: '10.77.0.0/16',
  cards: [],
  routes: {},
  names: {},
  rules: [],
  default: 'allow',
  tags: {},
  ...parts,
})

/** A program that answers in lines. */
export class Talk {
  readonly #child: Child
  readonly #lines: AsyncIterator<string, undefined>

  constructor(machine: Machine, line: string) {
    this.#child = machine.spawn('sh', '-c', `exec ${line}`)
    this.#child.stderr.on('data', (text: Buffer) => process.stderr.write(text))
    this.#lines = createInterface(this.#child.stdout)[Symbol.asyncIterator]()
  }

  async next(): Promise<string> {
    const timer = setTimeout(() => this.#child.kill('SIGKILL'), 30_000)
    const { value } = await this.#lines.next()
    clearTimeout(timer)
    if (value === undefined) throw new Error(`no answer from ${this.#child.spawnargs.at(-1)}`)
    return value
  }

  ask(line = 'hello'): Promise<string> {
    this.#child.stdin.write(`${line}\n`)
    return this.next()
  }

  async kill(): Promise<void> {
    if (this.#child.kill('SIGKILL')) await once(this.#child, 'exit')
  }
}

export class Namespace {
  readonly machine: Machine
  readonly #prefix: string

  constructor(machine: Machine, prefix = '') {
    this.machine = machine
    this.#prefix = prefix
  }

  async sh(line: string): Promise<string> {
    const { code, err, out } = await this.machine.sh(`${this.#prefix} sh -ec '${line}'`)
    if (code !== 0) throw new Error(`${line}: ${err}${out}`)
    return out.trim()
  }

  /** A command of guest.pl. */
  does(words: string): Promise<string> {
    return this.sh(`${GUEST} ${words}`)
  }

  starts(words: string): Talk {
    return new Talk(this.machine, `${this.#prefix} ${GUEST} ${words}`)
  }
}

export class Host extends Namespace {
  readonly id: string
  #process: Talk | undefined

  constructor(machine: Machine, id: '10' | '11') {
    super(machine)
    this.id = id
  }

  async call<K extends keyof Calls>(
    name: K,
    ...args: Parameters<Calls[K]>
  ): Promise<Awaited<ReturnType<Calls[K]>>> {
    const program = join(import.meta.dirname, 'router-host.ts')
    this.#process ??= new Talk(
      this.machine,
      `${process.execPath} ${program} ${this.id} ${this.id === '10' ? 11 : 10}`,
    )
    const { error, value } = JSON.parse(await this.#process.ask(JSON.stringify([name, ...args]))) as {
      error?: string
      value: never
    }
    if (error !== undefined) throw new Error(error)
    return value
  }

  /** The next call starts it again. */
  async crash(): Promise<void> {
    await this.#process?.kill()
    this.#process = undefined
  }
}

export class Guest extends Namespace {
  readonly #vm: string
  readonly #namespace: string
  #cable: Talk | undefined

  private constructor(machine: Machine, vm: string, namespace: string) {
    super(machine, `nsenter --net=${namespace}`)
    this.#vm = vm
    this.#namespace = namespace
  }

  static async start(host: Host, { address, mac, vm }: LocalCard, network = 'shop'): Promise<Guest> {
    const pid = await new Talk(host.machine, `unshare --net ${GUEST} serve ${vm}`).next()
    const guest = new Guest(host.machine, vm, `/proc/${pid}/ns/net`)
    await guest.sh(`ip tuntap add eth0 mode tap; ip link set eth0 address ${mac} up; ip address add ${address}/16 dev eth0
      ip route add default via ${address.replace(/\d+$/, '1')}`)
    await guest.resume(await guest.expectAt(host, network))
    return guest
  }

  /** Opens its tap there, and reads nothing yet. */
  async expectAt(host: Host, network = 'shop'): Promise<Talk> {
    const { name, namespace } = await host.call('tapOf', this.#vm, network)
    const pump = `${TAPS} 21 eth0 31 ${this.#namespace} -- ${GUEST} pump`
    const cable = new Talk(
      host.machine,
      `${TAPS} 20 ${name} 30 ${namespace} -- sh -c 'echo; read go; exec ${pump}'`,
    )
    await cable.next()
    return cable
  }

  async resume(cable: Talk): Promise<void> {
    this.#cable = cable
    await cable.ask()
  }

  async stop(): Promise<void> {
    await this.#cable?.kill()
  }
}
