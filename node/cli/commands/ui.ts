/** The `ui` command, which opens the mesh in a browser. Its server and page are in node/console/. */
import type { Command } from '../command.ts'

export const UI: Command = {
  name: 'ui',
  aliases: ['webui'],
  group: 'Watch',
  summary: 'Open the web console, which manages VMs, hosts and sites in a browser',
  about:
    'This command serves the page on 127.0.0.1 until Ctrl-C, and prints an address that works once. Each action is a command ' +
    'that runs here, with your rights. From another machine: ssh -t -L 4790:127.0.0.1:4790 HOST godwit ui --port 4790.',
  options: [
    { flags: '--port <port>', summary: 'listen on this port', otherwise: 'a free one' },
    { flags: '--no-open', summary: 'only print the address, and start no browser' },
  ],
  examples: [
    ['ui', 'on a host, or on a laptop after godwit login'],
    ['ui --port 4790 --no-open', 'behind ssh -L'],
  ],
  timeout: '15s',
  run: async (session) => (await import('../../console/server.ts')).serveUi(session),
}
