/** The images and the fleets in a set-up. */
import { z } from 'zod'
import { fleetNamed } from '../../../state/fleets/mesh-fleets.ts'
import { byHand, kept, part } from '../part.ts'

export const IMAGES = part({
  phase: 'before',
  shape: z.array(z.object({ name: z.string(), cloud: z.string().optional() })),
  capture: ({ agreement }) =>
    Object.values(agreement.site.state.images).map(({ cloud, name }) => ({ name, cloud: cloud?.name })),
  steps: ({ agreement }, saved) =>
    saved.map(({ cloud, name }) => {
      if (Object.hasOwn(agreement.site.state.images, name)) return kept('image', name)
      const source = cloud === undefined ? `import ${name} FILE` : `pull ${cloud} --as ${name}`
      return byHand('image', name, `only new VMs need it: godwit image ${source}`)
    }),
})

export const FLEETS = part({
  phase: 'after',
  shape: z.array(z.string()),
  capture: ({ agreement }) => Object.keys(agreement.site.state.fleets ?? {}),
  steps: ({ agreement }, saved) =>
    saved.map((name) => {
      const adopt = `godwit fleet adopt ${name}`
      if (fleetNamed(agreement.mesh.state, name) !== undefined) return byHand('fleet', name, adopt)
      return byHand('fleet', name, `godwit apply with its files, and then ${adopt}`)
    }),
})
