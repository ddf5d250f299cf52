/** The kinds of jobs, one row each. */

type Row = {
  /** The words that the CLI prints before the subject of a job that has succeeded. */
  readonly done: string
  /** Set if the job continues after a restart of its peer, so that a command keeps waiting for it. */
  readonly isLasting?: true
  /**
   * Returns what the operator should type after a restart has ended the job. The job may have taken effect before the
   * restart.
   */
  readonly advice?: (subject: string) => string
}

const again =
  (command: string) =>
  (subject: string): string =>
    `godwit ${command} ${subject} again, with the same arguments`

const rows = {
  move: { done: 'moved', isLasting: true },
  rebalance: { done: 'rebalanced', isLasting: true },
  'move-batch': { done: 'moved', isLasting: true },
  drain: { done: 'drained', isLasting: true },
  migration: { done: 'moved', advice: again('vm move') },
  'image-import': { done: 'imported', advice: again('image import') },
  'image-export': { done: 'exported', advice: again('image export') },
  'image-verify': { done: 'verified', advice: again('image verify') },
  'image-pull': { done: 'pulled', isLasting: true, advice: again('image pull') },
  'image-publish': { done: 'published', advice: again('image publish') },
  backup: {
    done: 'backed up',
    advice: (vm) => `${again('vm backup')(vm)}: it goes on from what was written`,
  },
  'backup-restore': {
    done: 'restored',
    advice: (vm) =>
      `godwit job list: a restore that the host of ${vm} has begun goes on. Without one, and without a new ${vm} in godwit vm list, godwit backup restore again: it goes on from what was read`,
  },
  'backup-verify': { done: 'verified', advice: (place) => `godwit backup verify ${place}` },
  'backup-prune': { done: 'went through', advice: (place) => `godwit backup prune ${place} again` },
  drill: { done: 'tried the backup of', advice: (vm) => `godwit backup drill REPOSITORY ${vm}` },
  snapshot: {
    done: 'made a snapshot of',
    advice: (vm) => `godwit vm snapshot list ${vm}: the snapshot is whole if it is there`,
  },
  failover: {
    done: 'brought back',
    advice: () => 'godwit vm list: a failover that was committed goes on, and the VM has its new host there',
  },
  replace: { done: 'replaced', advice: () => "godwit job list: the mesh's leader goes on with another job" },
  'site-recover': {
    done: 'recovered',
    advice: (site) => `godwit site recover ${site} again, with the same options: it goes on with the rest`,
  },
  'site-drill': {
    done: 'tried the recovery of',
    advice: (site) => `godwit site recover ${site} --to SITE --drill`,
  },
  sleep: { done: 'put to sleep' },
  wake: { done: 'woke', advice: (peer) => `godwit peer wake ${peer} again` },
  'wake-test': { done: 'put to sleep and woke' },
  queued: { done: 'carried out the command for' },
  restore: {
    done: 'restored',
    advice: (vm) => `godwit vm points ${vm}: a restore that was committed goes on, and is listed there`,
  },
  copy: { done: 'copied', advice: () => 'godwit vm list: the copy is whole if it is there' },
  export: { done: 'exported', advice: again('vm export') },
} satisfies Record<string, Row>

export type JobKind = keyof typeof rows

export const JOB_KINDS: Readonly<Record<JobKind, Row>> = rows
