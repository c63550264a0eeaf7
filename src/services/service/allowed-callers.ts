/**
 * Authorization of calls: which callers may use which procedure, by the first name in their certificates.
 */
import { ConfigurationError, InvalidArgumentError } from '../../errors.ts'
import { requireOneOf, requireOptions, requireText, shownValue } from '../../ports/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { Authorize } from '../rpc/server/server-call.ts'
import type { Procedures, Service } from '../rpc/service.ts'

export type Allow<P extends Procedures> = { readonly [Name in keyof P]?: readonly string[] }

const callersMax = 1_000

/** @returns `undefined` without TLS. @throws {InvalidArgumentError | ConfigurationError} */
export function allowedCallers(
  node: HoldfastNode,
  { name: service, procedures }: Service<Procedures>,
  allow: Allow<Procedures> | undefined,
): Authorize | undefined {
  const subject = `allow of "${service}"`
  requireOptions(subject, allow)
  const allowed = new Map<string, ReadonlySet<string>>()
  for (const [procedure, callers = []] of Object.entries(allow ?? {})) {
    requireOneOf(`a procedure in ${subject}`, procedure, Object.keys(procedures))
    if (!Array.isArray(callers) || callers.length > callersMax) {
      throw new InvalidArgumentError(
        `${procedure} in ${subject} is ${shownValue(callers)}; expected a list of at most ${callersMax} names`,
      )
    }
    for (const caller of callers) requireText(`a caller in ${subject}`, caller, 300)
    allowed.set(procedure, new Set(callers))
  }
  if (node.endpoint.tls === undefined) {
    if (allow === undefined) return undefined
    throw new ConfigurationError(
      `${subject} names callers, but nothing proves who calls; expected holdfast({ tls })`,
    )
  }
  return (procedure, caller = '') => {
    if (allowed.get(procedure)?.has(caller)) return true
    node.observer.event('callerRefused', { service, procedure, caller })
    node.emit('callerRefused', { service, procedure, caller })
    return false
  }
}
