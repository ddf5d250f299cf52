/** The errors of projects, and of the rights of operators and sites. */
import { humanBytes } from '../wording/amounts.ts'
import { row } from './row.ts'

export const PROJECT_ERRORS = {
  /** A VM exceeds its project's quota. `resource` is the key of the quota, such as `cpus`. */
  OVER_QUOTA: row<{
    vm: string
    project: string
    resource: string
    more: number
    used: number
    limit: number
  }>({
    retry: false,
    exit: 4,
    say: (f) => {
      const amount = (n: number): string => (f.resource === 'cpus' ? `${n}` : humanBytes(n * 1024 ** 2))
      const what = f.resource === 'cpus' ? 'CPU' : f.resource === 'diskMiB' ? 'disk' : 'memory'
      return `${f.vm} exceeds the ${what} quota of project ${f.project} at the site: it needs ${amount(f.more)} more, and ${amount(f.used)} of ${amount(f.limit)} are in use`
    },
    next: (f) => `godwit project show ${f.project}; an admin raises the quota with godwit project set`,
  }),
  PROJECT_IN_USE: row<{ project: string; users: string[]; silent: string[] }>({
    retry: false,
    exit: 4,
    say: (f) => {
      if (f.project === 'default') return 'project default cannot be deleted'
      return f.users.length > 0
        ? `project ${f.project} still has ${f.users.join(', ')}`
        : `project ${f.project} may have VMs at sites that do not answer: ${f.silent.join(', ')}`
    },
    next: (f) =>
      f.users.length === 0 && f.silent.length > 0
        ? `godwit project delete ${f.project} --force`
        : `godwit project show ${f.project}`,
  }),
  /** `rights` describes in words the rights of the operator who asked. */
  NOT_ALLOWED: row<{ what: string; rights: string; why: string; next?: string }>({
    retry: false,
    exit: 3,
    say: (f) => `${f.what} is refused: you are ${f.rights}, and ${f.why}`,
    next: (f) => f.next ?? 'ask an admin, who can change your role with godwit operator set',
  }),
  /** The requesting peer's site lacks a role at the site `at`. Without `at`, the request needs a trusted site. */
  SITE_LIMITED: row<{ what: string; site: string; role?: string; at?: string; network?: string }>({
    retry: false,
    exit: 3,
    say: ({ at, network, site, what }) =>
      `site ${site} is limited, and ${
        network === undefined
          ? `this concerns ${at === undefined ? 'the whole mesh' : `site ${at}`}`
          : `is not on network ${network}`
      } (${what})`,
    next({ at, network, role = 'operator', site, what }) {
      if (what === 'a recovery of the mesh')
        return 'the same command at a trusted site; only if all of them are lost, add --take-over'
      if (what === 'site recover --recover-mesh')
        return 'the same command at a trusted site, with a trusted site after --to'
      if (what === 'token-create' && at === undefined)
        return `the same command with --site ${site}, or at a trusted site`
      if (network !== undefined) return `at a trusted site: godwit site grant ${site} --network ${network}`
      const grant = at && `, or there: godwit site grant ${site} --role ${role} --site ${at}`
      return `the same command at a trusted site${grant ?? ''}`
    },
  }),
  LAST_TRUSTED: row<{ site: string }>({
    retry: false,
    exit: 3,
    say: (f) => `${f.site} is the last trusted site with a peer, and the mesh needs one`,
    next: () => 'godwit site grant OTHER-SITE --trusted',
  }),
  PROJECTS_FULL: row<{ max: number }>({
    retry: false,
    exit: 4,
    say: (f) => `a mesh has at most ${f.max} projects`,
    next: () => 'godwit project delete PROJECT',
  }),
}
