/**
 * The words that users of qm, incus, virsh, docker, kubectl and restic type. Each table maps what is right in Godwit to
 * the guesses for it, separated by commas. Words with exactly the same meaning are aliases instead (commands.ts).
 */
import { COMMANDS } from './commands.ts'

export type Guesses = Readonly<Record<string, string>>

/** Guesses of whole commands, from their rows. */
export const COMMAND_GUESSES: Guesses = Object.fromEntries(
  COMMANDS.flatMap(({ guesses, guessesWith = {}, name }) => [
    ...(guesses === undefined ? [] : [[name, guesses.join(', ')] as const]),
    ...Object.entries(guessesWith).map(([flags, typed]) => [`${name} ${flags}`, typed.join(', ')] as const),
  ]),
)

/** Guesses of one word. A row counts wherever its first word is a command: `stop --kill` counts after `vm`. */
export const WORD_GUESSES: Guesses = {
  vm: 'container, instance, guest, domain, qm',
  peer: 'host, hosts, nodes, cluster',
  volume: 'storage',
  create: 'launch, new, add, define, install',
  delete: 'destroy, remove, undefine',
  remove: 'delete',
  rm: 'remove',
  list: 'get, ls, show',
  show: 'status, config, dominfo, domifaddr, dumpxml, ip, address',
  set: 'update, modify',
  stop: 'shutdown, poweroff, halt',
  'stop --kill': 'kill, destroy',
  restart: 'reboot',
  pause: 'suspend',
  resume: 'unpause',
  console: 'attach, terminal',
  'console --vnc': 'vnc, screen, vncdisplay',
  ssh: 'shell, login, enter',
  forward: 'port, port-forward',
  'set --add-disk': 'disk, add-disk, attach-disk',
  'set --remove-disk': 'detach-disk',
  'set --remove-nic': 'detach-interface',
  'set --disk-size': 'resize, blockresize',
  'set --cdrom': 'cdrom, change-media',
  'set --eject': 'eject',
  'set --memory': 'setmem',
  'set --cpus': 'setvcpus',
  'set --nic': 'nic, attach-interface',
  'snapshot create': 'snapshot-create, snapshot-create-as',
  'snapshot list': 'snapshots, listsnapshot, snapshot-list',
  'snapshot restore': 'rollback, snapshot-revert',
  'snapshot delete': 'delsnapshot, snapshot-delete',
  drain: 'cordon',
  'drain --undo': 'uncordon, undrain',
}

/** Guesses of flags, without their dashes and without the number in `--net0`. A row counts if the command has its flag. */
export const FLAG_GUESSES: Guesses = {
  '--add-disk': 'disk, scsi, virtio, sata',
  '--as': 'name',
  '--at': 'time',
  '--autostart': 'onboot',
  '--cdrom': 'iso, ide, cd, dvd',
  '--cpus': 'c, cpu, cores, vcpus, sockets',
  '--detach': 'd, background',
  '--disk': 'scsi, virtio, sata',
  '--disk-size': 'disk, size, resize',
  '--every': 'schedule, cron, daily, nightly, interval',
  '--firmware': 'bios, uefi, efi',
  '--force': 'f',
  '--forward': 'port, ports, publish, expose',
  '--from': 'backup, repo, r',
  '--host': 'node, target, peer',
  '--keep': 'keep-daily, keep-weekly, keep-last, keep-within, retention, maxfiles',
  '--key-file': 'password-file',
  '--kill': 'force, f',
  '--lines': 'tail',
  '--memory': 'm, mem, ram, stateful, vmstate',
  '--mode live': 'live, online',
  '--move-vms': 'evacuate, migrate',
  '--nic': 'net, network',
  '--nic bridge=NAME': 'bridge, lan',
  '--now': 'live, hotplug',
  '--output': 'format',
  '--pool': 'storage',
  '--ssh-key': 'sshkeys, key',
  '--to': 'target, dest, destination, repo, r, storage, host, node, site',
  '--user-data': 'cloud-init, cicustom, ciuser, cipassword, password',
  '--volume': 'mount',
}
