/** `peer restart`: restarts the peer of this host when its site can spare it. */
import { type Command, OWN } from '../../command.ts'
import { DRY_RUN } from '../../input/confirmation.ts'

export const RESTART: Command = {
  name: 'peer restart',
  worksOn: 'the host whose peer it restarts',
  summary: 'Restart the peer of this host as soon as its site can spare it',
  about:
    'The peers of a site restart one after the other: each waits until the site is whole, lets others take over its votes, restarts, and ' +
    'is done when it is ready and its guests run. Guests run on meanwhile. Use it after an upgrade, on all hosts at once if you like.',
  arguments: [
    {
      name: 'command',
      summary: 'what restarts the peer, after --; systemctl restart godwit without it',
      optional: true,
      rest: true,
    },
  ],
  options: [{ ...DRY_RUN, summary: 'only say whether it could restart now' }],
  examples: [
    ['peer restart', 'with the version that has just been installed'],
    ['peer restart --dry-run', 'exit status 4 if the site cannot spare this peer now'],
    ['peer restart -- systemctl reboot', 'restart the whole host, whose VMs are shut down'],
  ],
  ending: OWN,
  timeout: '1h',
  run: async (session) => (await import('./restarting.ts')).restart(session),
}
