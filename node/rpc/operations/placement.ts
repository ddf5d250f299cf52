/** Operations about the rules of VMs and the labels of hosts (operations.ts). */
import { z } from 'zod'
import { LABELS_MAX } from '../../../protocols/limits.ts'
import { newSpec } from '../../vm/spec/spec-checks.ts'
import { label, storedSpec } from '../../vm/spec/spec.ts'
import { flag, named, onVm, type Rows } from './row.ts'
import { causeView } from '../cause-view.ts'

const hostVerdict = z.object({
  host: z.string(),
  id: z.string(),
  site: z.string(),
  isPresent: z.boolean().describe('the VM is on this host'),
  isChosen: z.boolean().describe('the VM would get this host if it were placed now'),
  score: z.number().nullable().describe('points, the sum of the parts; null for a host that is excluded'),
  parts: z.array(z.object({ of: z.string(), points: z.number() })),
  refusal: z.string().describe('what excludes the host; or empty'),
  cause: causeView.optional(),
})
export type HostVerdict = z.infer<typeof hostVerdict>

const explains = { answer: z.array(hostVerdict), kind: 'host-verdict', changes: false } as const

export const PLACEMENT_RULES = {
  'vm.explain': { params: named, ...explains, ...onVm },
  /** Explains the placement of a VM that this site does not have yet. */
  'spec.explain': { params: z.strictObject({ spec: newSpec }), ...explains },
  'peer.label': {
    params: named.extend({
      set: storedSpec.shape.labels,
      remove: z.array(label).max(LABELS_MAX).default([]),
      dryRun: flag,
    }),
    answer: z.object({
      id: z.string(),
      name: z.string(),
      site: z.string(),
      labels: z.record(z.string(), z.string()),
      warnings: z.array(z.string()).describe('VMs whose rules the change breaks'),
    }),
    kind: 'peer-labels',
    changes: true,
    askers: 'mesh',
    foundIn: ['mesh'],
    shownBy: 'godwit peer label',
  },
} as const satisfies Rows
