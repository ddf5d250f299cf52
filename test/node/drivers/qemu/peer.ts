/**
 * A peer process with nothing but a hypervisor, for restart.test.ts: starts one guest, prints the result, and runs
 * until it is killed.
 *
 *   node peer.ts MACHINES DISK VM
 */
import { openHypervisor } from '../../../../node/drivers/qemu/hypervisor.ts'
import { machineConfig } from './machines.ts'

const [folder = '', disk = '', vm = ''] = process.argv.slice(2)
const hypervisor = await openHypervisor({ folder, accelerator: 'tcg' })
hypervisor.start(machineConfig({ vm, disks: [{ path: disk, format: 'raw' }] }), (outcome) => {
  process.stdout.write(`${JSON.stringify(outcome)}\n`)
})
