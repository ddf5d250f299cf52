/**
 * A shop's host that belongs to a fleet of hosts: a fresh Debian with the real package under its own systemd. The office is a second peer in
 * the same machine, from a copy of the files that no upgrade touches.
 */
import assert from 'node:assert/strict'
import { appendFileSync, cpSync, readFileSync, readlinkSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { textOf } from '../../node/base/files.ts'
import type { UpgradeRecord } from '../../node/drivers/upgrades.ts'
import type { FleetStatus } from '../../node/rpc/operations/rollouts.ts'
import { DebianMachine } from './debian-machine.ts'
import { type Release, writeRelease } from './releases.ts'
import { Host, until } from './systemd-host.ts'

export type Interruption = 'kill' | 'power'

const OFFICE_CONFIG = `dataDir: /var/lib/office
markDir: /var/lib/office-marks
listen: [/ip4/127.0.0.1/tcp/4720]
http: off
mdns: false
driver: none
`
const OFFICE = ['/opt/office/bin/node', '/opt/office/node/godwit.js', '--config', '/etc/office.yaml']
const OFFICE_UNIT = `[Service]
ExecStart=${OFFICE.join(' ')} up
Restart=always
[Install]
WantedBy=multi-user.target
`
const SHOP =
  '--name box --listen /ip4/127.0.0.1/tcp/4710 --no-mdns --driver tcg --cpus 2 --memory-mib 256 --disk-gib 4'
/** Two trials, with a boot in each phase. */
const ROLLOUT_MS = 900_000

export class RealHostFleet {
  readonly machine = new DebianMachine('bookworm')
  readonly shop = new Host(this.machine)
  readonly #package: string
  #releases = 0

  constructor(packageFile: string) {
    this.#package = packageFile
  }

  async open(): Promise<void> {
    const { machine, shop } = this
    cpSync(this.#package, this.path('root/godwit.deb'))
    machine.prepare(
      'apt-get update; apt-get install -y --no-install-recommends /root/godwit.deb dbus; cp -a /usr/lib/godwit /opt/office',
    )
    writeFileSync(this.path('etc/office.yaml'), OFFICE_CONFIG)
    writeFileSync(this.path('etc/systemd/system/office.service'), OFFICE_UNIT)
    await machine.boot()
    await this.office('init', '--site', 'office', '--name', 'desk')
    await shop.do('systemctl', 'enable', '--now', 'office')
    await until('the office', async () => (await machine.run([...OFFICE, 'status'])).code === 0)
    await this.office('signer', 'create', '/root/key')
    await shop.do(
      'sh',
      '-c',
      `${OFFICE.join(' ')} token create --site shop --limited -q | godwit join ${SHOP}`,
    )
    const signer = readFileSync(this.path('root/key.pub'), 'utf8').trim()
    appendFileSync(
      this.path('etc/godwit/config.yaml'),
      `upgrade: { signers: [${signer}], osCommand: [/usr/share/godwit/os/apt] }\n`,
    )
    await shop.do('systemctl', 'enable', '--now', 'godwit')
    await shop.ready()
  }

  path(inside: string): string {
    return join(this.machine.root, inside)
  }

  office(...words: string[]): Promise<string> {
    return this.shop.do(...OFFICE, ...words)
  }

  /** Makes a package with a higher version, and imports it at the office. */
  async release(
    kind: Release,
    packing = '-Znone',
  ): Promise<{ name: string; version: string; bytes: number }> {
    const name = `${kind}-${++this.#releases}`
    const file = this.path('root/next.deb')
    const version = await writeRelease(this.#package, file, kind, this.#releases, packing)
    await this.office('image', 'import', name, '/root/next.deb')
    return { name, version, bytes: statSync(file).size }
  }

  async apply(host: object, update: object = {}): Promise<void> {
    const document = {
      fleet: 'hosts',
      sites: ['shop'],
      host,
      update: { deadline: '25s', bake: '4s', ...update },
    }
    writeFileSync(this.path('root/hosts.yaml'), JSON.stringify(document))
    await this.office('apply', '-f', '/root/hosts.yaml', '--sign-with', '/root/key')
  }

  /** Undefined while the office starts. */
  async status(): Promise<FleetStatus | undefined> {
    const { code, out } = await this.machine.run([...OFFICE, 'fleet', 'status', 'hosts', '--json'])
    return code === 0 ? (JSON.parse(out) as { item: FleetStatus }).item : undefined
  }

  record(): Partial<UpgradeRecord> {
    return JSON.parse(textOf(this.path('var/lib/godwit-upgrade/state.json')) || '{}') as UpgradeRecord
  }

  /** Whether the peer starts from the folder of the version that dpkg has. */
  isProven(): boolean {
    const [current, proven] = ['current', 'proven'].map((link) =>
      readlinkSync(this.path(`usr/lib/godwit-versions/${link}`)),
    )
    return current === proven
  }

  installedVersion(): Promise<string> {
    return this.shop.do('dpkg-query', '--show', '--showformat=${db:Status-Abbrev}${Version}', 'godwit')
  }

  /** All that the two peers have sent each other since the boot. */
  async sentBytes(): Promise<number> {
    return Number(/lo:\s*(\d+)/.exec(await this.shop.do('cat', '/proc/net/dev'))?.[1])
  }

  /**
   * Waits until the rollout has ended and the host is at rest, and interrupts the host once in each phase of its updater.
   * @returns The fleet, and the phases that were interrupted.
   */
  async outcome(how?: Interruption): Promise<{ fleet: FleetStatus; phases: string[] }> {
    const phases: string[] = []
    let fleet: FleetStatus | undefined = undefined
    let askedMs: number = 0
    const isOver = async (): Promise<boolean> => {
      const { kept, trial } = this.record()
      if (how !== undefined && trial !== undefined && !phases.includes(trial.phase)) {
        phases.push(trial.phase)
        await this.#interrupt(how)
      }
      if (trial !== undefined || performance.now() < askedMs + 2_000) return false
      askedMs = performance.now()
      fleet = await this.status()
      const isKept = fleet?.state === 'stable' && fleet.stable === kept?.revision
      return (isKept || fleet?.state === 'failed') && this.record().trial === undefined
    }
    await until('the rollout to end', isOver, ROLLOUT_MS).catch(async (error: Error) => {
      const journal = await this.shop.do(
        'journalctl',
        '--no-pager',
        '-n',
        '40',
        '-t',
        'godwit-upgrade',
        '-t',
        'godwit',
      )
      assert.fail(`${error.message}\n${JSON.stringify([this.record(), await this.status()])}\n${journal}`)
    })
    await this.shop.ready()
    return { fleet: fleet as unknown as FleetStatus, phases }
  }

  async #interrupt(how: Interruption): Promise<void> {
    if (how === 'kill')
      return void (await this.machine.run(['systemctl', 'kill', '--signal=KILL', 'godwit-upgrade']))
    await this.machine.shutDown()
    await this.machine.boot({ waitsForUnits: false })
  }
}
