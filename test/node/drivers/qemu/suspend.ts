/** Puts a guest to sleep as its operating system would: by writing S3 to ACPI's control register. The test guest boots when it is woken. */
import type { QemuHypervisor } from '../../../../node/drivers/qemu/hypervisor.ts'

export async function suspend(hypervisor: QemuHypervisor, vm: string): Promise<void> {
  const access = await (await hypervisor.guestOf(vm))?.access()
  await access?.qmp.execute('human-monitor-command', { 'command-line': 'o /h 0x604 0x2400' })
}
