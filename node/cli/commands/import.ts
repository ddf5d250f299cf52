/** `godwit import`: converts a Compose file to specs of containers. */
import type { Command } from '../command.ts'

export const IMPORT: Command = {
  name: 'import',
  group: 'Roll out from files',
  isLocal: true,
  summary: 'Print the specs of containers for a Compose file',
  about:
    'It needs no peer. Comments at the top list the commands to type before and after `godwit apply`, and what was left behind. ' +
    'Passwords are not printed: it writes them to the private folder NAME.secrets beside the Compose file.',
  arguments: [{ name: 'file', summary: 'Compose file, or - for standard input', file: 'read' }],
  options: [
    {
      flags: '--name <name>',
      summary: "begins the names of containers and volumes; default: the file's `name`, or its folder",
    },
    // The option is not called --env-file, because Node itself acts on that flag wherever it appears in the command
    // line.
    {
      flags: '--variables <file>',
      summary: 'values for ${NAME}; default: .env beside the file',
      file: 'read',
    },
    {
      flags: '--subnet <subnet>',
      summary: 'of the network between the services; default: a /22 in 10.128.0.0/10',
    },
    { flags: '--volume-size <size>', summary: 'of each volume', otherwise: '10GiB' },
    {
      flags: '--host-folder <path>',
      summary: 'leave this folder on the host, such as a media library, instead of making a volume of it',
      repeat: true,
      file: 'read',
    },
  ],
  examples: [
    ['import compose.yaml > shop.yaml', 'for godwit apply -f shop.yaml'],
    ['import compose.yaml --name staging --variables staging.env', 'a second set of the same services'],
  ],
  run: async (session) => (await import('../imports/compose-import.ts')).importCompose(session),
}
