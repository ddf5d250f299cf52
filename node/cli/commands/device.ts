/** Commands for the devices of hosts. */
import type { Command } from '../command.ts'
import { watch } from '../output/watch.ts'
import { PARTIAL } from '../failures.ts'

export const DEVICE_COMMANDS: readonly Command[] = [
  {
    name: 'device list',
    aliases: ['ls'],
    summary: 'List the devices that hosts have named, and the VMs that hold them',
    examples: [['device list', 'asks every site']],
    lists: true,
    timeout: '2m',
    async run(session) {
      const read = async () => {
        const answered = await session.ask('device.list', {})
        const { devices, silent } = answered.value
        const warnings =
          silent.length === 0 ? [] : [`without these sites, which are silent: ${silent.join(', ')}`]
        return { ...answered, value: devices, warnings }
      }
      if (session.has('watch')) return watch(session, read, 'device')
      const listed = await read()
      await session.show('device', listed)
      if (listed.value.length === 0) session.note('`godwit device scan` on a host shows what it could name')
      return listed.warnings.length === 0 ? 0 : PARTIAL
    },
  },
  {
    name: 'device scan',
    worksOn: 'the host whose devices it shows',
    summary: 'Show the devices of this host, with their addresses for its configuration',
    examples: [['device scan', 'needs no running peer']],
    timeout: '15s',
    async run(session) {
      const { config } = await session.readConfig()
      const { scanDevices } = await import('../../drivers/qemu/devices/scan.ts')
      // The table ignores the terminal's width, because a truncated address cannot be copied.
      await session.showItem('found-device', await scanDevices(config.devices), {
        ...session.output,
        width: undefined,
      })
      session.note('to name one, add `devices: { NAME: ADDRESS }` to the configuration, and restart the peer')
      return 0
    },
  },
]
