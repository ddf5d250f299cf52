/** A host of a page's lab: a machine with its own files and a bridge, whose peer this process runs as systemd would. */
import type { ChildProcessWithoutNullStreams } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { appendFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { parse, stringify } from 'yaml'
import { textOf } from '../../../node/base/files.ts'
import { qemu10 } from '../../guest/qemu-10.ts'
import type { Machine } from '../../lab/machine.ts'
import { run } from '../../lab/namespaces.ts'
import { ROOT } from '../written-pages.ts'

export const CONFIG = '/etc/godwit/config.yaml'

/** In this time zone it is noon, so that commands with hours do the same whenever they run. */
const HOURS_WEST = new Date().getUTCHours() - 12
const LOGIN = [
  ['/usr/bin/env', '--ignore-environment', '--chdir=/root', 'HOME=/root', 'USER=root', 'SHELL=/bin/bash'],
  [
    'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
    'LANG=C.UTF-8',
    'TERM=xterm',
    'PAGER=cat',
  ],
  [`TZ=Etc/GMT${HOURS_WEST < 0 ? '' : '+'}${HOURS_WEST}`],
].flat()
/** A peer that is told to emulate its guests does not report the lack of KVM as a problem. */
const UNIT =
  'set -a; GODWIT_DRIVER=tcg; [ ! -e /etc/default/godwit ] || . /etc/default/godwit; NOTIFY_SOCKET=lab; exec godwit up'

type HostPlace = {
  readonly name: string
  readonly site: string
  readonly namespace: string
  readonly address: string
  readonly router: string
  /** Every host has this folder as /opt/lab. */
  readonly shared: string
  /** The peer's log goes to this file. */
  readonly log: string
}

export class Host {
  readonly place: HostPlace
  readonly #machine: Machine
  #peer: ChildProcessWithoutNullStreams | undefined
  #ready = Promise.withResolvers<void>()
  #startsAtBoot = false

  constructor(place: HostPlace, machine: Machine) {
    this.place = place
    this.#machine = machine
  }

  async install(disk: string): Promise<void> {
    const { address, router, shared } = this.place
    const words = [
      join(import.meta.dirname, 'install.sh'),
      disk,
      shared,
      ROOT,
      process.execPath,
      dirname(qemu10()),
      router,
    ]
    const { code, err } = await this.#machine.sh(`set -e
      ip addr flush dev eth0
      ip link add br0 address "$(cat /sys/class/net/eth0/address)" up type bridge mcast_snooping 0
      ip link set eth0 master br0
      ip addr add ${address}/24 brd + dev br0
      ip route replace default via ${router}
      ${words.map((word) => `'${word}'`).join(' ')}`)
    if (code !== 0) throw new Error(err)
    await this.plug()
  }

  spawn(...command: string[]): ChildProcessWithoutNullStreams {
    return this.#machine.spawn(...LOGIN, ...command)
  }

  /** Returns the path by which this process reaches a file of the host, and makes the file's folder. */
  file(path: string): string {
    const file = join(`/proc/${this.#machine.pid}/root`, resolve('/root', path.replace(/^~\//, '')))
    mkdirSync(dirname(file), { recursive: true })
    return file
  }

  /** Adds keys to the configuration. The peer reads them at its next start. */
  configure(keys: unknown): void {
    const file = this.file(CONFIG)
    writeFileSync(file, stringify(merged(parse(textOf(file, 'utf8')), keys)))
  }

  get isActive(): boolean {
    return this.#peer !== undefined
  }

  /** Resolves when the peer answers commands. */
  start(): Promise<void> {
    if (this.#peer !== undefined) return this.#ready.promise
    this.#ready = Promise.withResolvers()
    this.#peer = this.spawn('sh', '-c', UNIT)
    let last = ''
    for (const stream of [this.#peer.stdout, this.#peer.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => {
        last = text
        appendFileSync(this.place.log, text)
      })
    this.#peer.once('exit', () => {
      this.#peer = undefined
      this.#ready.reject(new Error(`the peer of ${this.place.name} has ended: ${last}`))
    })
    return this.#ready.promise
  }

  noteReady(): void {
    this.#ready.resolve()
  }

  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    if (this.#peer?.kill(signal) === true) await once(this.#peer, 'exit')
  }

  /** The cable goes first, so that no other host sees a connection close. */
  async unplug(): Promise<void> {
    this.#startsAtBoot ||= this.isActive
    await run([`ip -n ${this.place.namespace} link set eth0 down`])
    rmSync(this.#entrance, { force: true })
    await this.stop('SIGKILL')
    await this.#machine.powerCut()
    writeFileSync(this.file('/.boot-id'), `${randomUUID()}\n`)
  }

  async plug(): Promise<void> {
    const { namespace } = this.place
    await run([`ip -n ${namespace} link set eth0 up`])
    const enter = `nsenter --target=${this.#machine.pid} --uts --mount --net=/proc/1/root/run/netns/${namespace}`
    writeFileSync(this.#entrance, `#!/bin/sh\nexec ${enter} ${LOGIN.join(' ')} "$@"\n`, { mode: 0o755 })
    if (this.#startsAtBoot) await this.start()
  }

  /** The lab's ssh runs a command on this host through this script. */
  get #entrance(): string {
    return join(this.place.shared, 'hosts', this.place.name)
  }
}

const isMap = (value: unknown): value is Record<string, unknown> => value?.constructor === Object

function merged(old: unknown, added: unknown): unknown {
  if (!isMap(old) || !isMap(added)) return added
  const entries = Object.entries(added).map(([key, value]) => [key, merged(old[key], value)])
  return { ...old, ...Object.fromEntries(entries) }
}
