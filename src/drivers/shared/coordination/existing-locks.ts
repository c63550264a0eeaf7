/**
 * Routes the locks named in a driver's option `existing` to a second lease store, which uses another library's stored format.
 * That store sees only external names: `order:42` for the lease `lock/order/42`.
 */
import { CapabilityMissingError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type {
  LeaseAnswer,
  LeaseCapabilities,
  LeaseInspection,
  LeaseRequest,
  LeaseStore,
  LeaseUse,
} from '../../../core/ports/lease-store.ts'
import { isShared, requireLeaseName, requireNext } from '../lease-arguments.ts'
import type { LockMapping } from './existing-options.ts'

interface Route extends LockMapping {
  /** The start of the lock's lease names, as `lock()` stores them. */
  readonly prefix: string
}

/** `lock()` stores a longer key as a digest, which no other library would find. */
const keyLengthMax = 200

/** Both stores must have `inspection`. Without mappings, it returns `own` and does not open the other. */
export function withExistingLocks(
  own: LeaseStore,
  mappings: readonly LockMapping[],
  openExternal: () => LeaseStore,
): LeaseStore {
  if (mappings.length === 0) return own
  const external = openExternal()
  const routes = mappings.map((mapping) => ({
    ...mapping,
    prefix: `lock/${mapping.name.replaceAll('%', '%25').replaceAll('/', '%2F')}/`,
  }))

  function locate(name: string): { readonly store: LeaseStore; readonly name: string } {
    requireLeaseName(name)
    const route = routes.find(({ prefix }) => name.startsWith(prefix))
    return route ? { store: external, name: toExternalName(route, name) } : { store: own, name }
  }

  // No spread of `own`: a method that is not routed would take a shared lock in the wrong format.
  return {
    capabilities: {
      ...own.capabilities,
      preventsStarvation: [own, external].every((store) => store.capabilities.preventsStarvation),
    },
    checkDefinition(use) {
      const route = routes.find(({ name }) => name === use.name)
      if (route) requireSupported(route, use, external.capabilities)
    },
    async acquire(request) {
      const { store, name } = locate(request.name)
      if (store === own) return own.acquire(request)
      return renameAnswer(await store.acquire(renameRequest(request, name)), request.name)
    },
    async renew(lease, ttlMs) {
      const { store, name } = locate(lease.name)
      if (store === own) return own.renew(lease, ttlMs)
      return { ...(await store.renew({ ...lease, name }, ttlMs)), name: lease.name }
    },
    async release(lease, next) {
      const { store, name } = locate(lease.name)
      if (store === own) return own.release(lease, next)
      if (next) requireNext(lease, next, store.capabilities)
      const released = await store.release({ ...lease, name }, next && renameRequest(next, name))
      if (released.next === undefined) return released
      return { ...released, next: renameAnswer(released.next, lease.name) }
    },
    async withdraw(leaseName, attemptId) {
      const { store, name } = locate(leaseName)
      return store.withdraw(name, attemptId)
    },
    async read(leaseName) {
      const { store, name } = locate(leaseName)
      return store.read(name)
    },
    inspection: {
      list: listBoth(own, external, routes),
      async evict(leaseName) {
        const { store, name } = locate(leaseName)
        return inspectionOf(store).evict(name)
      },
      async waiters(leaseName) {
        const { store, name } = locate(leaseName)
        return inspectionOf(store).waiters?.(name) ?? []
      },
    },
  }
}

const inspectionOf = (store: LeaseStore): LeaseInspection => store.inspection as LeaseInspection

const renameAnswer = (answer: LeaseAnswer, name: string): LeaseAnswer =>
  answer.lease ? { ...answer, lease: { ...answer.lease, name } } : answer

function renameRequest(request: LeaseRequest, name: string): LeaseRequest {
  if (!isShared(request)) return { ...request, name }
  throw new InvalidArgumentError(
    `"${request.name}" belongs to a lock in existing; expected a request without capacity or shared`,
  )
}

/** @throws {InvalidArgumentError} */
function toExternalName({ name, prefix, before, after, format }: Route, leaseName: string): string {
  const key = leaseName.slice(prefix.length)
  if (key.length > keyLengthMax) {
    throw new InvalidArgumentError(
      `key of "${name}" is too long; expected at most ${keyLengthMax} characters, because the lock is in existing of ${format.driver}`,
    )
  }
  const externalName = before + key + after
  const expected = format.findMistake?.(externalName)
  if (expected === undefined) return externalName
  throw new InvalidArgumentError(
    `key of "${name}" gives ${shownValue(externalName)}; expected ${expected}`,
  )
}

/** @throws {CapabilityMissingError} */
function requireSupported(
  { format: { format, driver } }: Route,
  { kind, name, options: { fence = true, fair = false } }: LeaseUse,
  { fencing, line }: LeaseCapabilities,
): void {
  const unsupported = (why: string): Error =>
    new CapabilityMissingError(
      `the ${kind} "${name}" has the format "${format}" (existing of ${driver}), which ${why}`,
    )
  if (kind === 'semaphore' || kind === 'read-write') {
    throw unsupported('serves only exclusive locks; use lock(), or a name that is not in existing')
  }
  if (kind !== 'lock') return
  if (fence && fencing === 'none') throw unsupported('has no fencing tokens; set fence: false')
  if (fair && line === 'none') throw unsupported('has no wait queue; remove the option fair')
}

/** Lists the driver's own leases, and then each route. A cursor is the number of the source, a slash and its own cursor. */
function listBoth(
  own: LeaseStore,
  external: LeaseStore,
  routes: readonly Route[],
): LeaseInspection['list'] {
  const isRouted = (name: string): boolean => routes.some(({ prefix }) => name.startsWith(prefix))
  const listOwn: LeaseInspection['list'] = async (prefix, page) => {
    const found = await inspectionOf(own).list(prefix, page)
    return { ...found, names: found.names.filter((name) => !isRouted(name)) }
  }
  const listRoute =
    (route: Route): LeaseInspection['list'] =>
    async (prefix, page) => {
      const { before, after } = route
      const keyStart = prefix.slice(route.prefix.length)
      const found = await inspectionOf(external).list(before + keyStart, page)
      const names = found.names
        .filter((name) => name.endsWith(after))
        .map((name) => name.slice(before.length, name.length - after.length))
        .filter((key) => isKey(key) && key.startsWith(keyStart))
        .map((key) => route.prefix + key)
      return { ...found, names }
    }
  return async (prefix, { after = '0/' } = {}) => {
    const matching = routes.filter(
      (route) => route.prefix.startsWith(prefix) || prefix.startsWith(route.prefix),
    )
    const sources = [...(isRouted(prefix) ? [] : [listOwn]), ...matching.map(listRoute)]
    const index = Number.parseInt(after, 10)
    const cursor = after.slice(after.indexOf('/') + 1)
    const { names = [], next } =
      (await sources[index]?.(prefix, cursor === '' ? {} : { after: cursor })) ?? {}
    if (next !== undefined) return { names, next: `${index}/${next}` }
    return index + 1 < sources.length ? { names, next: `${index + 1}/` } : { names }
  }
}

/** Other programs can hold keys that Holdfast cannot address. */
const isKey = (key: string): boolean =>
  key.trim() !== '' && key.length <= keyLengthMax && !key.includes('\0')
