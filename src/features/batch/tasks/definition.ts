/**
 * Validates the options of a computation and applies their defaults.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireNode,
  requireObject,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import type { FileSource } from '../../../core/ports/data/object-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { requireSchema, type Schema } from '../../../core/values/schema.ts'
import { requireKeyName } from '../../messaging/webhook/destination-url.ts'
import { diskSource } from '../input/sources.ts'
import type { JobOptions } from './types.ts'

export interface ComputationDefinition
  extends Required<Omit<JobOptions<unknown>, 'schema' | 'from'>> {
  readonly node: HoldfastNode
  readonly kind: string
  readonly name: string
  readonly schema: Schema<unknown> | undefined
  source(): Promise<FileSource>
}

const dayMs = 86_400_000

export function defineComputation(
  node: HoldfastNode,
  kind: string,
  name: string,
  options: JobOptions<unknown>,
): ComputationDefinition {
  requireNode(node)
  requireText(`name of the ${kind}`, name, 80)
  requireKeyName(`name of the ${kind}`, name)
  const of = `of the ${kind} "${name}"`
  requireObject(`options ${of}`, options)
  const { schema, from, version = 1, concurrency = 1 } = options
  const { ttlMs = 10_000, timeoutMs = dayMs, retainMs = dayMs } = options
  requireSchema(`schema ${of}`, schema)
  requireInteger(`version ${of}`, version, 1, 1_000_000)
  requireInteger(`concurrency ${of}`, concurrency, 0, 64)
  requireInteger(`ttlMs ${of}`, ttlMs, 1_000, 3_600_000)
  requireInteger(`timeoutMs ${of}`, timeoutMs, 1_000, 10 * dayMs)
  requireInteger(`retainMs ${of}`, retainMs, 10_000, 365 * dayMs)
  if (from !== undefined && typeof from?.fileSource !== 'function') {
    throw new InvalidArgumentError(`from ${of} is ${shownValue(from)}; expected what s3() returns`)
  }
  const source = async () => from?.fileSource() ?? diskSource(node.runtime.disk)
  return { node, kind, name, schema, source, version, concurrency, ttlMs, timeoutMs, retainMs }
}
