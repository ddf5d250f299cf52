/**
 * Builds an ISO file that boots with a BIOS (El Torito), and installs the tiny guest of boot-sector.ts on the first
 * disk. The installer prints `godwit-installer done` on the serial port and reboots. The disk needs 2 MiB or more.
 */
import { writeFile } from 'node:fs/promises'
import { bootSector, installerSector } from './boot-sector.ts'

const BLOCK_BYTES = 2048
const BLOCKS = 512
/** The block of each part. The ISO has no directory, because the BIOS reads none. */
const AT = { volume: 16, bootRecord: 17, end: 18, catalog: 19, installer: 20, system: 21 }

/** @param label The volume's name. ISOs with different labels are different images. */
export function installerIso(label = 'INSTALLER'): Buffer {
  const iso = Buffer.alloc(BLOCKS * BLOCK_BYTES)
  const block = (at: number): Buffer => iso.subarray(at * BLOCK_BYTES)

  const volume = block(AT.volume)
  volume.write('\x01CD001\x01', 'latin1')
  volume.write(label.padEnd(32), 40, 'latin1')
  volume.writeUInt32LE(BLOCKS, 80)
  volume.writeUInt32BE(BLOCKS, 84)
  volume.writeUInt16LE(BLOCK_BYTES, 128)
  volume.writeUInt16BE(BLOCK_BYTES, 130)
  block(AT.bootRecord).write('\0CD001\x01EL TORITO SPECIFICATION', 'latin1')
  block(AT.bootRecord).writeUInt32LE(AT.catalog, 71)
  block(AT.end).write('\xffCD001\x01', 'latin1')

  const catalog = block(AT.catalog)
  // The first entry ends with a checksum and a signature. The second entry boots one sector, without emulation.
  catalog.set([1])
  catalog.set([0xaa, 0x55, 0x55, 0xaa], 28)
  catalog.set([0x88, 0, 0, 0, 0, 0, 1, 0, AT.installer], 32)

  block(AT.installer).set(installerSector(AT.system))
  block(AT.system).set(bootSector())
  return iso
}

export const buildInstallerIso = (path: string, label?: string): Promise<void> =>
  writeFile(path, installerIso(label))
