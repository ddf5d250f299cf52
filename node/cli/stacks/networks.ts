/** Plans the networks of a stack. An external network is created too if the site has none of its name. */
import { printRule } from '../../drivers/network/rule-text.ts'
import { whyNoSubnet } from '../../drivers/network/subnets.ts'
import { inProject } from '../../state/access/projects.ts'
import { type Network, subnetFor } from '../../vm/imports/compose-networks.ts'
import { mistake, type Source } from '../files/documents.ts'
import { differences, type Plan, rehearse, type World } from '../files/kind.ts'

const NO_INTERNET = { action: 'deny', from: 'any', to: 'internet' } as const

export async function planNetwork(
  world: World,
  source: Source,
  network: Network,
  project: string,
): Promise<Plan> {
  const { session, subnets } = world
  const { isExternal, isInternal, name } = network
  const all = await world.list('network.list')
  const live = all.find((each) => each.name === name)
  const taken = [...all.map(({ subnet }) => subnet), ...subnets.values()]
  const subnet = live?.subnet ?? subnets.get(name) ?? network.subnet ?? subnetFor(name, taken)
  const why = whyNoSubnet(subnet)
  if (why !== undefined) mistake(source, ['networks'], `the subnet ${subnet} of ${name}: ${why}`)
  if (!isExternal && (network.subnet ?? subnet) !== subnet)
    mistake(
      source,
      ['networks'],
      `network ${name} has the subnet ${subnet}, which cannot be changed: give it another name`,
    )
  // An earlier document of this command may create the network.
  const isNew = live === undefined && !subnets.has(name)
  subnets.set(name, subnet)
  const order = { name, subnet, ...inProject(project) }
  if (isNew) await rehearse(world, session.get('network.create', { name, subnet, dryRun: true }))
  const rules = live && !isExternal ? await session.get('network.rule.list', { name }) : []
  const closes = isInternal && !rules.some((rule) => printRule(rule) === printRule(NO_INTERNET))
  const changes = [
    ...(isNew ? differences(null, `new, with ${subnet}`, `network ${name}`) : []),
    ...(closes ? differences(null, printRule(NO_INTERNET), `network ${name}`) : []),
  ]
  const apply = async (): Promise<void> => {
    if (isNew) await session.get('network.create', order)
    if (closes) await session.get('network.rule.add', { name, ...NO_INTERNET })
  }
  return {
    read: subnet,
    isNew: live === undefined,
    differences: changes,
    notes:
      isNew && isExternal
        ? [`the external network ${name} is new: others join it when their files are applied`]
        : [],
    apply: changes.length > 0 ? apply : undefined,
  }
}
