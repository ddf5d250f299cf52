/** Reads the configuration files of Proxmox VE, and remembers which keys were not asked for. */
import { type ForeignVm, HOST_DEVICE, NO_SUCH_SETTING, refuse } from './foreign-vm.ts'

/** The most keys in one configuration, which is more than Proxmox defines. */
const KEYS_MAX = 2_048

/** The reasons why keys of a Proxmox configuration are not imported. The first pattern that matches a key wins. */
const REASONS: readonly (readonly [key: RegExp, why: string])[] = [
  [/^(hostpci|usb|dev|parallel)\d/, HOST_DEVICE],
  [/^unused\d/, 'the disk was not attached'],
  [
    /^(ci[a-z]+|sshkeys|ipconfig\d+|nameserver|searchdomain)$/,
    'the guest keeps what it has written to its disk',
  ],
  [/\.(serial|wwn)$/, 'the disk gets another name in /dev/disk/by-id'],
  [/\.iothread$/, 'in an I/O thread QEMU can lose an interrupt when the guest is paused'],
  [/\.(aio|cache|discard|queues|ssd)$/, 'Godwit chooses it'],
  [/^(balloon|shares|swap)$/, 'its memory is fixed'],
  [/^startup$/, '`dependsOn` orders starts'],
  [/^machine$/, 'it gets the machine layout of the site'],
  [/^vga$/, 'it gets a standard screen'],
]

/** The keys of a configuration file, or the comma-separated parts of one value. */
export class Settings {
  readonly #values: ReadonlyMap<string, string>
  readonly #taken = new Set<string>()
  readonly #parts = new Map<string, Settings>()

  constructor(values: Iterable<readonly [string, string]>) {
    this.#values = new Map(values)
  }

  take(key: string): string | undefined {
    this.#taken.add(key)
    return this.#values.get(key)
  }

  skip(...keys: string[]): void {
    for (const key of keys) this.#taken.add(key)
  }

  isOn(key: string, otherwise = false): boolean {
    const value = this.take(key)
    return value === undefined ? otherwise : /^(1|on|yes|true)$/i.test(value)
  }

  /** Returns the keys that match, in numerical order. */
  keysLike(pattern: RegExp): string[] {
    const padded = (key: string): string => key.replace(/\d+/, (digits) => digits.padStart(4, '0'))
    return [...this.#values.keys()]
      .filter((key) => pattern.test(key))
      .toSorted((a, b) => (padded(a) < padded(b) ? -1 : 1))
  }

  /**
   * Splits a key's value of the form `VALUE,NAME=VALUE,…` into its parts.
   * @param unnamed The name for the part that has no name.
   */
  parts(key: string, unnamed = ''): Settings {
    const texts = (this.take(key) ?? '')
      .split(',')
      .map((part) => part.trim())
      .filter(Boolean)
    const parts = new Settings(
      texts.map((part) => {
        const [, name = unnamed, value = part] = /^([\w-]+)=(.*)$/s.exec(part) ?? []
        return [name, value]
      }),
    )
    this.#parts.set(key, parts)
    return parts
  }

  /** Forgets the parts of a key that is left out of the import as a whole, so that they are not reported one by one. */
  dropParts(key: string): void {
    this.#parts.delete(key)
  }

  leaveRest(vm: ForeignVm, prefix = ''): void {
    for (const [name, value] of this.#values) {
      const key = prefix + name
      this.#parts.get(name)?.leaveRest(vm, `${key}.`)
      if (this.#taken.has(name) || (value === '0' && /^(balloon|numa|swap)$/.test(name))) continue
      vm.leave(key, REASONS.find(([pattern]) => pattern.test(key))?.[1] ?? NO_SUCH_SETTING)
    }
  }
}

/**
 * Parses the current settings of a configuration. Its sections hold snapshots and pending changes, and are not
 * imported.
 */
export function readConfig(text: string, vm: ForeignVm): Settings {
  const values: [string, string][] = []
  let isCurrent = true
  for (const [at, line] of text
    .split(/\r\n?|\n/)
    .map((each) => each.trim())
    .entries()) {
    if (/^\[[\w:-]+\]$/.test(line)) {
      isCurrent = false
      vm.leave(line, 'only the current state is imported')
    } else if (isCurrent && line !== '' && !line.startsWith('#')) {
      const [, key = '', value = ''] =
        /^([\w.-]+)\s*[:=]\s*(.*)$/s.exec(line) ??
        refuse(`line ${at + 1} of its configuration is not KEY: VALUE`)
      values.push([key, value])
    }
  }
  if (values.length > KEYS_MAX) refuse(`its configuration has more than ${KEYS_MAX} keys`)
  const settings = new Settings(values)
  settings.skip('digest', 'lock', 'meta', 'parent')
  return settings
}
