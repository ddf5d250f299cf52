/** Unbinds devices from this host's kernel drivers for passthrough, and binds them again afterwards. */
import { existsSync } from 'node:fs'
import { runProgram } from '../../../base/program.ts'
import { driverOf, namesIn, PCI, USB } from './sysfs.ts'

export const VFIO = 'vfio-pci'

/**
 * Writes to sysfs from a child process with a timeout. The driver of a GPU that is in use never releases it, so the
 * write may never return.
 */
async function write(path: string, input: string): Promise<void> {
  await runProgram(['tee', path], { input }).catch(({ message }: Error) => {
    throw new Error(`a write to ${path} has failed: ${message}`)
  })
}

export async function takePci(address: string): Promise<void> {
  if (!existsSync(`${PCI}/drivers/${VFIO}`))
    await runProgram(['modprobe', VFIO]).catch(({ message }: Error) => {
      throw new Error(`modprobe ${VFIO} has failed: ${message}`)
    })
  await write(`${PCI}/devices/${address}/driver_override`, VFIO)
  if ((await driverOf(address)) !== '') await write(`${PCI}/devices/${address}/driver/unbind`, address)
  await write(`${PCI}/drivers/${VFIO}/bind`, address)
}

/**
 * Gives a PCI device back to the host's driver. It also works after an interrupted `takePci` or `returnPci`.
 * @param driver The device's earlier driver, or an empty string if it had none.
 */
export async function returnPci(address: string, driver: string): Promise<void> {
  await write(`${PCI}/devices/${address}/driver_override`, '\n')
  if ((await driverOf(address)) === VFIO) await write(`${PCI}/drivers/${VFIO}/unbind`, address)
  if (driver !== '' && (await driverOf(address)) === '') await write(`${PCI}/drivers/${driver}/bind`, address)
}

/** Gives a USB device back to the host's drivers, which a killed QEMU has not done. An interface that has a driver keeps it. */
export async function returnUsb(port: string): Promise<void> {
  for (const name of await namesIn(`${USB}/devices/${port}`))
    if (name.startsWith(`${port}:`)) await write(`${USB}/drivers_probe`, name)
}
