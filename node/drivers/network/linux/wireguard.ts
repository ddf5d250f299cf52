/** Creates WireGuard devices: in the kernel if it supports them, or else with wireguard-go. */
import { existsSync, rmSync } from 'node:fs'
import { isAlive } from '../../../base/processes.ts'
import { type Namespace, startDaemon, stopDaemon, waitFor } from './namespace.ts'
import { run, setupFailure } from './programs.ts'

type Device = {
  /**
   * The device's name, of at most 15 characters. It must be unique on the machine, because all wireguard-go processes
   * share one folder of sockets.
   */
  readonly name: string
  /** The pid file of wireguard-go, for `stopDaemon`. */
  readonly file: string
  readonly mtu: number
  /** Whether the device's UDP socket is in the host's namespace or in the device's. */
  readonly socket: 'host' | 'inside'
}

/**
 * Creates a WireGuard device that is down and has no key. wireguard-go opens its socket up to a second after the device
 * is brought up.
 */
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
    // The MTU is set before the device is moved. wireguard-go pads packets up to the MTU, and notices a new MTU only
    // while the device is in its own namespace.
    await link(`set ${name} mtu ${mtu}`)
    await link(`set ${name} netns ${into.pid}`)
  }
}
