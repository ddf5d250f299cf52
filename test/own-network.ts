/**
 * A test file that imports this module before any other runs in a network namespace of its own, with only a loopback. A
 * peer of root loads a table of nftables for its guests behind NAT, which must not land in the namespace of the machine.
 *
 * Node cannot change its namespace. So AVA's process starts itself again, and lends its channel to the new process.
 */
import { spawnSync } from 'node:child_process'

/** The channel to AVA's main process. */
const CHANNEL = 3
const SET_UP = 'ip link set lo up && exec "$@"'
const { argv, env, execArgv, execPath, pid } = process

if (env['GODWIT_MACHINE_NETWORK'] === undefined && spawnSync('unshare', ['--net', 'true']).status === 0) {
  const inside = ['unshare', '--net', 'sh', '-c', SET_UP, 'sh', execPath, ...execArgv, ...argv.slice(1)]
  const { status } = spawnSync('setpriv', ['--pdeathsig', 'KILL', ...inside], {
    stdio: [0, 1, 2, CHANNEL],
    env: {
      ...env,
      PATH: `${env['PATH']}:/usr/sbin:/sbin`,
      NODE_CHANNEL_FD: String(CHANNEL),
      NODE_CHANNEL_SERIALIZATION_MODE: 'advanced',
      // Downloads run in this namespace (guest/online.ts).
      GODWIT_MACHINE_NETWORK: `/proc/${pid}/ns/net`,
    },
  })
  // AVA replaces `process.exit`, and would report the call as a failure.
  process.execve?.('/bin/sh', ['sh', '-c', `exit ${status ?? 1}`])
}
