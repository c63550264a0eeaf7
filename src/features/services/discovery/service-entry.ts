/**
 * The registry entry of an instance: a small JSON document under `service/<service>/<instance>/<registration id>`. A restarted
 * instance has a new id, so a late removal of its old entry cannot affect the new one.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireInteger, requireLength, requireText } from '../../../core/options/arguments.ts'
import type { Endpoint, ServerDescription } from '../endpoint.ts'

/** Bumped when an older reader could misread what a newer writer wrote; extra fields do not count. */
const formatVersion = 1

const metadataPairsMax = 32
const metadataLengthMax = 4_096
/** An entry has at most 16_384 characters. For the procedures beyond this, the client's definition decides. */
const procedureListLengthMax = 12_000

/** Below it are the instances of all services. */
export const servicesPrefix = 'service/'

/** @throws {InvalidArgumentError} */
export function requireSegment(subject: string, value: string): void {
  requireText(subject, value, 100)
  if (!value.includes('/')) return
  throw new InvalidArgumentError(`${subject} is ${JSON.stringify(value)}; expected no "/"`)
}

/** @throws {InvalidArgumentError} */
export function requireEndpoint({
  address,
  weight,
  metadata,
}: Pick<Endpoint, 'address' | 'weight' | 'metadata'>): void {
  requireText('address', address, 255)
  requireWeight(weight)
  const pairs = Object.entries(metadata)
  requireInteger('number of metadata pairs', pairs.length, 0, metadataPairsMax)
  requireLength('metadata', pairs.flat().join(''), metadataLengthMax)
}

/** @throws {InvalidArgumentError} */
export function requireWeight(weight: number): void {
  requireInteger('weight', weight, 0, 1_000)
}

export function servicePrefix(service: string): string {
  return `${servicesPrefix}${service}/`
}

/** The same for consumers and for the instance itself. */
export function endpointId(instance: string, registrationId: string): string {
  return `${instance}@${registrationId}`
}

export function encodeEntry({
  address,
  weight,
  metadata,
  server,
}: Pick<Endpoint, 'address' | 'weight' | 'metadata'> & {
  readonly server?: ServerDescription | undefined
}): string {
  return JSON.stringify({ format: formatVersion, address, weight, metadata, server })
}

export function describeServer(
  namespace: string,
  procedures: Readonly<Record<string, { readonly idempotent: boolean }>>,
): ServerDescription {
  let length = 0
  const atMostOnce = Object.keys(procedures).filter((name) => {
    if (procedures[name]?.idempotent) return false
    length += name.length + 3
    return length <= procedureListLengthMax
  })
  return { namespace, atMostOnce }
}

function isServer(value: unknown): value is ServerDescription {
  const { namespace, atMostOnce } = Object(value) as Record<string, unknown>
  return typeof namespace === 'string' && Array.isArray(atMostOnce)
}

/** @returns `undefined` if it is not readable: damaged, or written in a newer format. */
export function readEndpoint(
  text: string,
  instance: string,
  registrationId: string,
): Endpoint | undefined {
  try {
    const raw = JSON.parse(text) as Record<string, unknown>
    const { format, address, weight, metadata, server } = raw
    if (format !== formatVersion || typeof address !== 'string') return undefined
    if (typeof weight !== 'number' || typeof metadata !== 'object' || metadata === null) {
      return undefined
    }
    const id = endpointId(instance, registrationId)
    const endpoint = { id, address, weight, instance, metadata: metadata as Endpoint['metadata'] }
    requireEndpoint(endpoint)
    Object.freeze(metadata)
    return Object.freeze(isServer(server) ? { ...endpoint, server } : endpoint)
  } catch {
    return undefined
  }
}
