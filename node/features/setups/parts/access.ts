/** The projects and the operators in a set-up. */
import { z } from 'zod'
import { shaped } from '../../../rpc/operations/points.ts'
import { rightsView } from '../../../rpc/views.ts'
import {
  DEFAULT_PROJECT,
  projectNamed,
  projectOf,
  projects,
  projectsOf,
} from '../../../state/access/projects.ts'
import { ALL_RIGHTS } from '../../../state/access/rights.ts'
import { isLimited } from '../../../state/access/site-rights.ts'
import { askHere } from '../../../toolkit/ask.ts'
import type { Context } from '../context.ts'
import { byHand, kept, part, toRestore } from '../part.ts'
import { networksInUse } from './networks.ts'

export const PROJECTS = part({
  phase: 'before',
  shape: z.object({ all: shaped(projects), used: z.array(z.string()) }),
  capture(context) {
    const { mesh, site } = context.agreement
    const ofNetworks = networksInUse(context).map(({ project = DEFAULT_PROJECT }) => project)
    const used = [...new Set([...Object.values(site.state.vms).map(projectOf), ...ofNetworks])].sort()
    const all = projectsOf(mesh.state).filter(({ name }) => seesAll(context) || used.includes(name))
    return { all, used }
  },
  steps: (context, { all, used }, { isNewMesh }) =>
    all.flatMap(({ name, quota }) => {
      const live = projectNamed(context.agreement.mesh.state, name)
      const hasQuota = Object.keys(quota).length > 0
      if (name === DEFAULT_PROJECT && !hasQuota) return []
      // A new mesh has the default project from its start, without a quota.
      const lacksQuota = isNewMesh && name === DEFAULT_PROJECT && Object.keys(live?.quota ?? {}).length === 0
      if (live !== undefined && !lacksQuota) return kept('project', name)
      if (!isNewMesh && !used.includes(name)) return kept('project', name, 'the mesh has deleted it')
      return toRestore('project', name, '', function* () {
        yield* askHere(context, live ? 'project.set' : 'project.create', { name, quota, dryRun: false })
      })
    }),
})

/** A login names the keys of its mesh's hosts, so in a new mesh an operator needs a new token in any case. */
export const OPERATORS = part({
  phase: 'after',
  shape: z.array(z.object({ name: z.string(), rights: rightsView })),
  capture: (context) =>
    Object.values(context.agreement.mesh.state.operators ?? {})
      .map(({ name, rights = ALL_RIGHTS }) => ({ name, rights: rightsView.parse(rights) }))
      .filter(({ rights }) => seesAll(context) || rights.site === context.config.identity.siteName),
  steps: (context, saved, { isNewMesh }) =>
    (isNewMesh ? saved : []).map(({ name, rights: { project, role, site } }) => {
      const live = Object.values(context.agreement.mesh.state.operators ?? {})
      if (live.some((each) => each.name === name)) return kept('operator', name)
      const scope = [project && `--project ${project}`, site && `--site ${site}`].filter(Boolean).join(' ')
      return byHand(
        'operator',
        name,
        `logs in again with: godwit token create --role ${role} ${scope || '--mesh'}`,
      )
    }),
})

/** Whether this site may know what other sites use. */
const seesAll = ({ agreement, config }: Context): boolean =>
  !isLimited(agreement.mesh.state, config.identity.site)
