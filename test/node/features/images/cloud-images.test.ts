/** What the catalog says about an image stays with that image. */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

const cloud = { name: 'debian:13', user: 'debian', arch: 'x86-64' }

test('the defaults are found after a rename, by id, from another site and after a pull', (t) => {
  const mesh = new Mesh([2, 1])
  const type = (host: string, method: string, params: object): void => {
    mesh.value(host, method, params)
    mesh.run(10_000)
  }
  const search = (host: string, name: string) => mesh.value<{ image: string }>(host, 'image.search', { name })
  type('aa-1', 'image.import', { name: 'debian-13', path: 'next.raw', format: 'raw', cloud })
  type('aa-1', 'image.rename', { name: 'debian-13', to: 'golden' })
  t.like(search('aa-2', search('aa-2', 'golden').image), { cloud })
  t.like(search('bb-1', 'golden'), { cloud })
  type('bb-1', 'image.pull', { name: 'golden', as: 'pulled', from: [] })
  t.like(search('bb-1', 'pulled'), { cloud })
  type('aa-1', 'image.import', { name: 'golden', path: 'base.raw', format: 'raw', replace: true })
  t.like(search('aa-1', 'golden'), { cloud: undefined })
  t.like(search('aa-1', 'golden~1'), { cloud })
})
