/** `vm explain` and `peer label`. */
import { type Command, instead } from '../command.ts'
import { DRY_RUN } from '../input/confirmation.ts'
import { usage } from '../failures.ts'
import { PEER_OR_SELF, VM } from './arguments.ts'
import { readSpec } from './vms/vm-create.ts'
import { labelsIn } from './vms/vm-flags.ts'
import type { Answer } from '../../rpc/operations.ts'

export const VM_EXPLAIN: Command = {
  name: 'vm explain',
  group: 'Look',
  summary: 'Show which hosts a VM can have, and why; * marks its host',
  about:
    'Lists each host of its site with the rule that excludes it, or with its score. The chosen host is the one that the VM would get ' +
    'if it were placed now. Nothing moves.',
  arguments: [{ ...VM, optional: true }],
  options: [
    {
      flags: '-f, --file <file>',
      summary: 'spec of a VM that is not created yet; - reads standard input',
      file: 'read',
    },
  ],
  examples: [
    ['vm explain web', 'why it is where it is'],
    ['vm explain -f web.yaml', 'where it would be created in this site'],
  ],
  timeout: '15s',
  async run(session) {
    const name = session.words['vm']
    if ((name === undefined) === (session.text('file') === undefined))
      usage('name a VM, or a spec with --file', 'godwit vm explain --help')
    const hosts = await (name === undefined
      ? session.print('host-verdict', 'spec.explain', { spec: (await readSpec(session)).spec })
      : session.print('host-verdict', 'vm.explain', { name }))
    const [best] = hosts
    if (best?.isChosen !== true) session.note('no host of its site can take it')
    else if (name !== undefined && !best.isPresent)
      session.note(`to move it there: godwit vm move ${name} --to ${best.site}/${best.host}`)
    return 0
  },
}

export const PEER_LABEL: Command = {
  name: 'peer label',
  summary: 'Change the labels of a host while it runs',
  about:
    'They count at once, and stay after a restart. Of this command and the configuration, the one that changed a key last decides. ' +
    'A VM whose rule the change breaks is named in a warning, and stays where it is.',
  arguments: [
    PEER_OR_SELF,
    { name: 'label', summary: 'key=value sets one, key- removes one', optional: true, isList: true },
  ],
  options: [DRY_RUN],
  examples: [
    ['peer label crane disk=ssd rack=2', 'set two labels'],
    ['peer label crane rack-', 'remove one'],
    ['peer label crane', 'show its labels'],
  ],
  ending: instead<Answer<'peer.label'>>(({ labels, name }) => {
    const pairs = Object.entries(labels).map((pair) => pair.join('='))
    return pairs.length === 0 ? `${name} has no labels` : `${name} has the labels ${pairs.join(', ')}`
  }),
  timeout: '30s',
  async run(session) {
    const typed = Object.entries(labelsIn(session.names, 'label', true))
    for (const [key] of typed)
      if (!/^[\w./-]+$/.test(key)) usage(`label ${key}: a key has only letters, digits and _ . / -`)
    const dryRun = session.has('dryRun')
    const { name, warnings } = await session.print('peer-labels', 'peer.label', {
      name: session.word('peer'),
      set: Object.fromEntries(typed.filter(([, value]) => value !== null)),
      remove: typed.flatMap(([key, value]) => (value === null ? [key] : [])),
      dryRun,
    })
    session.warn(warnings)
    if (dryRun) session.note(`${name} would have these labels`)
    return 0
  },
}
