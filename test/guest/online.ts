/**
 * Returns a command that downloads something, as the first two arguments of `execFile`. A test file in a network
 * namespace of its own (../own-network.ts) runs it in the namespace of the machine.
 */
export function online(program: string, args: readonly string[]): [string, readonly string[]] {
  const network = process.env['GODWIT_MACHINE_NETWORK']
  return network === undefined ? [program, args] : ['nsenter', [`--net=${network}`, program, ...args]]
}
