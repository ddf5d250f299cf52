/** Orders the shutdown of guests when their host goes down: each VM stops before the VMs that it depends on. */

type Dependent = { readonly name: string; readonly dependsOn: readonly string[] }

/**
 * Returns, in order, the groups of VMs that can be shut down at the same time. VMs in a dependency cycle are in the
 * last group.
 */
export function stopOrder<V extends Dependent>(vms: readonly V[]): V[][] {
  const groups: V[][] = []
  let left = [...vms]
  while (left.length > 0) {
    const needed = new Set(left.flatMap(({ name, dependsOn }) => dependsOn.filter((each) => each !== name)))
    const free = left.filter(({ name }) => !needed.has(name))
    if (free.length === 0) return [...groups, left]
    groups.push(free)
    left = left.filter((each) => !free.includes(each))
  }
  return groups
}
