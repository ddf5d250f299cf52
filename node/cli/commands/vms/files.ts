/** Commands for files that describe VMs, networks, policies, projects and fleets. What they do is in node/cli/files/. */
import { jsonText } from '../../../base/text.ts'
import { type Command, type OptionRow, OWN } from '../../command.ts'
import { DRY_RUN } from '../../input/confirmation.ts'
import { usage } from '../../failures.ts'

const KINDS = ['vm', 'network', 'policy', 'project', 'fleet'] as const

const FILES: readonly OptionRow[] = [
  {
    flags: '-f, --file <path>',
    summary: 'a file in YAML or JSON, a Compose file, or a folder of them; - reads standard input',
    repeat: true,
    file: 'read',
  },
  {
    flags: '--prune',
    summary:
      "stop a fleet's VMs at sites that have left its table, and delete the containers that have left a Compose file; volumes stay",
  },
  {
    flags: '--overwrite',
    summary:
      "take the file's values also where a VM outside a fleet was changed by hand, and let a stack take over containers of its names",
  },
  {
    flags: '--republish',
    summary:
      'publish fleets although their files are unchanged: after a rollback, or to seal secrets for new hosts',
  },
]

export const FILE_COMMANDS: readonly Command[] = [
  {
    name: 'diff',
    group: 'Roll out from files',
    summary: 'Show what apply would change, and what was changed by hand',
    about:
      'It changes nothing. It reads no secret but those of a Compose file, which it compares by keyed hashes.',
    options: [
      ...FILES,
      { flags: '--detailed-exitcode', summary: 'exit with 20 if there are changes or drift' },
    ],
    examples: [
      ['diff -f shops', 'all files of a folder'],
      ['diff -f shops --detailed-exitcode', 'for a nightly check'],
    ],
    timeout: '2m',
    run: async (session) => (await import('../../files/apply.ts')).diff(session),
  },
  {
    name: 'apply',
    group: 'Roll out from files',
    summary: 'Create and change VMs, networks, policies, projects, fleets and Compose stacks from files',
    about:
      'All files are checked before anything changes. It deletes no disk, and keeps what was changed by hand at a VM outside a stack.',
    options: [
      ...FILES,
      {
        flags: '--check-index <index>',
        summary: 'refuse if the mesh has changed since the diff that printed it',
      },
      { flags: '--pull', summary: 'fetch newer images for the tags in a Compose file' },
      { flags: '--wait', summary: 'wait until the rollouts of the fleets have ended' },
      { flags: '--detach', summary: 'return without waiting until new VMs run' },
      { flags: '--no-start', summary: 'leave new VMs off, so that `vm cp` can fill them first' },
      DRY_RUN,
    ],
    destroys: {
      what: "the protection that the files end or shorten, and the settings that a policy's file leaves out",
    },
    examples: [
      ['apply -f shops', 'all files of a folder'],
      ['apply -f compose.yaml --pull', 'run a stack, with the newest images of its tags'],
      ['apply -f shops --prune', 'after rows were removed from a table'],
    ],
    ending: OWN,
    timeout: '10m',
    run: async (session) => (await import('../../files/apply.ts')).apply(session),
  },
  {
    name: 'schema',
    group: 'Roll out from files',
    isLocal: true,
    summary: 'Print the JSON Schema of the files for apply, or of the client library',
    about:
      'With `api`, it prints each operation of `godwit/client`: the schemas of its parameters and its answer, whether it changes something, and the role that it needs.',
    arguments: [
      {
        name: 'kind',
        summary: `${KINDS.join(', ')}; default: any of them. Or api, for the client library`,
        optional: true,
        complete: [...KINDS, 'api'],
      },
    ],
    examples: [
      ['schema', 'save it as godwit.schema.json for an editor'],
      ['schema fleet', 'of one kind'],
      ['schema api', 'the operations of the client library'],
    ],
    async run({ io, words: { kind: typed } }) {
      if (typed === 'api') {
        io.out(`${jsonText((await import('../../api-schema.ts')).apiSchema(), 2)}\n`)
        return 0
      }
      const kind = KINDS.find((each) => each === typed)
      if (kind !== typed) usage(`${typed} is not a kind of document: write ${KINDS.join(', ')}, or api`)
      io.out(`${jsonText((await import('../../files/schema.ts')).jsonSchemaOf(kind), 2)}\n`)
      return 0
    },
  },
]
