/**
 * Options of `nats()`, and their checks.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireInteger,
  requireObject,
  requireOneOf,
  requireOptions,
  shownValue,
} from '../../core/options/arguments.ts'
import type { MisuseContext } from '../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'

/** A stream that another program owns. Holdfast neither creates nor changes it. */
export interface NatsExisting {
  readonly stream: string
  /**
   * The subject to send to and to read. With wildcards, each message names its subject in the header `nats-subject`.
   * @defaultValue `>`, the whole stream
   */
  readonly subject?: string
  /**
   * For a queue: an existing durable pull consumer, which is used as it is.
   * @defaultValue one that Holdfast creates, `holdfast__NAMESPACE__QUEUE`
   */
  readonly consumer?: string
  /**
   * For a topic: existing durable pull consumers, by the name of the group that continues them.
   * @defaultValue one that Holdfast creates for each group, `holdfast__NAMESPACE__TOPIC__GROUP`
   */
  readonly groups?: Readonly<Record<string, string>>
  /**
   * The JetStream domain of the stream.
   * @defaultValue that of the driver
   */
  readonly domain?: string
}

export interface NatsOptions {
  /**
   * The number of replicas of each new stream, 1 to 5.
   * @defaultValue 3 in a cluster, otherwise 1
   */
  readonly replicas?: number
  /**
   * `max_bytes` of each new stream, at least 1_024. At that size a queue refuses messages, and a partition drops its oldest.
   * @defaultValue no limit. If the account requires one: 256 MiB, or less if its limits are low
   */
  readonly streamSizeBytesMax?: number
  /**
   * The JetStream domain, such as that of a hub behind a leaf node.
   * @defaultValue that of the server
   */
  readonly domain?: string
  /**
   * How messages in Holdfast's own streams are written. Other programs can read `plain`.
   * @defaultValue 'envelope'
   */
  readonly format?: 'envelope' | 'plain'
  /** Existing streams, by the name of the queue or topic that uses them. A string is the name of a stream. */
  readonly existing?: Readonly<Record<string, string | NatsExisting>>
}

const names = optionNames<NatsOptions>(
  { replicas: true, streamSizeBytesMax: true, domain: true, format: true, existing: true },
  { num_replicas: 'replicas', max_bytes: 'streamSizeBytesMax', maxBytes: 'streamSizeBytesMax' },
)
const existingNames = optionNames<NatsExisting>(
  { stream: true, subject: true, consumer: true, groups: true, domain: true },
  { durable: 'consumer', durable_name: 'consumer', filter_subject: 'subject' },
)

const labelFor = (name: string): string => `existing[${JSON.stringify(name)}] of nats()`

/** Each becomes a token of an API subject. */
function requireName(subject: string, value: unknown): void {
  if (typeof value === 'string' && /^[^\s\p{Cc}\p{Cs}.*>/\\]{1,255}$/u.test(value)) return
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(value)}; expected 1 to 255 characters without white space or any of . * > / \\`,
  )
}

/** Whether it is a subject of NATS, with or without wildcards. */
export function isSubject(value: unknown): value is string {
  if (typeof value !== 'string' || value.length > 1_000) return false
  const tokens = value.split('.')
  return (
    tokens.every((token) => /^[^\s\p{Cc}]+$/u.test(token)) && !tokens.slice(0, -1).includes('>')
  )
}

function requireExisting(label: string, value: NatsExisting): void {
  requireObject(label, value)
  const { stream, subject, consumer, groups, domain } = value
  requireName(`stream of ${label}`, stream)
  if (consumer !== undefined) requireName(`consumer of ${label}`, consumer)
  if (domain !== undefined) requireName(`domain of ${label}`, domain)
  requireOptions(`groups of ${label}`, groups)
  for (const [group, name] of Object.entries(groups ?? {})) {
    requireName(`the consumer of group ${JSON.stringify(group)} in ${label}`, name)
  }
  if (subject === undefined || isSubject(subject)) return
  throw new InvalidArgumentError(
    `subject of ${label} is ${shownValue(subject)}; expected a subject such as orders.created or orders.>`,
  )
}

/** @returns the existing streams by name. @throws {InvalidArgumentError} */
export function parseOptions(options: NatsOptions | undefined): Map<string, NatsExisting> {
  requireOptions('options of nats()', options)
  const { replicas, streamSizeBytesMax: size, domain, format, existing } = options ?? {}
  if (replicas !== undefined) requireInteger('replicas of nats()', replicas, 1, 5)
  if (size !== undefined) {
    requireInteger('streamSizeBytesMax of nats()', size, 1_024, Number.MAX_SAFE_INTEGER)
  }
  if (domain !== undefined) requireName('domain of nats()', domain)
  if (format !== undefined) requireOneOf('format of nats()', format, ['envelope', 'plain'])
  requireOptions('existing of nats()', existing)
  const entries = new Map<string, NatsExisting>()
  for (const [name, value] of Object.entries(existing ?? {})) {
    const entry = typeof value === 'string' ? { stream: value } : value
    requireExisting(labelFor(name), entry)
    entries.set(name, entry)
  }
  return entries
}

export function checkNames(
  context: MisuseContext,
  options: NatsOptions | undefined,
  existing: ReadonlyMap<string, NatsExisting>,
): void {
  checkOptionNames(context, 'nats()', options, names)
  for (const [name, entry] of existing)
    checkOptionNames(context, labelFor(name), entry, existingNames)
}
