/** Makes WireGuard devices: in the kernel where it has them, else with wireguard-go. */
import { existsSync, rmSync } from 'node:fs'
import { isAlive } from '../../../base/processes.ts'
import { type Namespace, startDaemon, stopDaemon, waitFor } from './namespace.ts'
import { run, setupFailure } from './programs.ts'

type Device = {
  /** Unique on the machine, because all wireguard-go share one folder of sockets. At most 15 characters. */
  readonly name: string
  /** For `stopDaemon`. */
  readonly file: string
  readonly mtu: number
  /** Where its UDP socket is. */
  readonly socket: 'host' | 'inside'
}

/** The device is down, and has no key. wireguard-go opens its socket up to a second after the device is set up. */
export async function addWireguard(into: Namespace, { name, file, mtu, socket }: Device): Promise<void> {
  const home = socket === 'inside' ? into : undefined
  const link = (words: string): Promise<string> => run('ip', ['link', ...words.split(' ')], '', home?.enter)
  await stopDaemon(file)
  try {
    await link(`add ${name} mtu ${mtu} netns ${into.pid} type wireguard`)
  } catch {
    const control = `/var/run/wireguard/${name}.sock`
    rmSync(control, { force: true })
    const daemon = startDaemon(file, 'wireguard-go', ['--foreground', name], home)
    await waitFor('wireguard-go', async () => {
      if (!(await isAlive(daemon)))
        throw setupFailure('wireguard-go', 'it cannot make a device with /dev/net/tun')
      return existsSync(control)
    })
    // It pads packets up to the MTU, and sees a new one only while the device is in its own namespace.
    await link(`set ${name} mtu ${mtu}`)
    await link(`set ${name} netns ${into.pid}`)
  }
}
