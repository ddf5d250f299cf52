/** Names the temporary VM of a drill after the drill's job, and recognises such a VM by that name. */

const suffixOf = (job: string): string => `-drill-${job.slice(-8).toLowerCase()}`

export const drillName = (job: { readonly id: string; readonly subject: string }): string =>
  job.subject.slice(0, 32) + suffixOf(job.id)

/** A drill's VM that an operator has renamed is an ordinary VM. */
export const isOfDrill = (vm: {
  readonly name: string
  readonly origin?: { readonly id: string }
}): boolean => vm.origin !== undefined && vm.name.endsWith(suffixOf(vm.origin.id))
