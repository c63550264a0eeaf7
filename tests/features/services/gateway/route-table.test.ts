import { expect, it } from 'vitest'
import { requireGateway } from '../../../../src/features/services/gateway/gateway-options.ts'
import type { Route } from '../../../../src/features/services/gateway/route-options.ts'
import { pathOf, routeTable } from '../../../../src/features/services/gateway/route-table.ts'
import { procedure, service } from '../../../../src/features/services/rpc/service.ts'

const find = routeTable(['/*', '/a/*', '/a/b/*', '/login'].map((path) => [path, path]))

it.each([
  ['/', '/*'],
  ['/ab', '/*'],
  ['/a', '/a/*'],
  ['/a/..b?x=/../', '/a/*'],
  ['/a/b/c/d/e/f', '/a/b/*'],
  ['//l%6fgin?x', '/login'],
])('%s has the route %s', (target, route) => {
  expect(find(pathOf(target) ?? '')).toBe(route)
})

it.each(['/a/../b', '/a/.', '/a/%2E%2e/b', '/a/..%2fb', '/a\\..\\b', '/a/..;/b', '/a%00'])(
  '%s is ambiguous',
  (target) => expect(pathOf(target)).toBeUndefined(),
)

const stock = service('stock', { procedures: { read: procedure() } })

it.each([
  [{ path: 'a', to: 'web' }, '"a"; expected /login'],
  [{ path: '/a*', to: 'web' }, '"/a*"; expected /login'],
  [{ path: '/*', to: 'web' }, 'two routes have the path "/*"'],
  [{ path: '/a' }, 'to of route 1'],
  [{ path: '/a', to: 'web', sticky: true }, 'sticky of route 1'],
  [{ service: stock }, 'procedures of route 1'],
  [{ service: stock, procedures: ['wipe'] }, '"wipe"'],
  [{ service: stock, procedures: ['read'], doors: ['soap'] }, '"soap"'],
  [null, 'route 1'],
])('the route %j is refused', (route, words) => {
  const routes = [{ path: '/*', to: 'web' }, route as Route]
  expect(() => requireGateway('front', { listen: ':80', routes })).toThrow(words)
})
