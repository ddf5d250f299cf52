/**
 * Prints what a start of a guest in VLAN 10 of br0 is told, for bridges.test.ts, which runs it in a network of its own.
 *
 *   node checked-bridges.ts BRIDGE_CONF
 */
import { checkBridges } from '../../../../node/drivers/network/bridges.ts'
import { machineConfig } from './machines.ts'

const { spec } = machineConfig({ spec: { nics: [{ kind: 'bridge', bridge: 'br0', vlan: 10 }] } })
const said = await checkBridges(spec, process.argv[2]).then(
  () => 'ready',
  (error: unknown) => (error as Error).message,
)
process.stdout.write(`${said}\n`)
