/**
 * The options of `kafka()`, and their checks.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireInteger,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../core/options/arguments.ts'
import type { MisuseContext } from '../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import { type Credentials, checkCredentialNames } from '../shared/credentials.ts'

export interface KafkaCredentials extends Credentials {
  /**
   * The SASL mechanism. `PLAIN` sends the password itself, so use it with `tls`.
   * @defaultValue 'SCRAM-SHA-512', or 'OAUTHBEARER' with `token`
   */
  readonly mechanism?: 'SCRAM-SHA-512' | 'SCRAM-SHA-256' | 'PLAIN' | 'OAUTHBEARER'
  /** Returns an OAuth access token. It is called for each new connection and each re-authentication, so cache the token in it. */
  readonly token?: () => string | Promise<string>
}

/** A topic that was created outside Holdfast. */
export interface ExistingKafkaTopic {
  /** The name in Kafka. */
  readonly topic: string
  /** Kafka's group id for each group name, with `groups: 'kafka'`. */
  readonly groups?: Readonly<Record<string, string>>
}

export interface KafkaOptions extends KafkaCredentials {
  /**
   * Maps the name in `topic(node, name)` to a topic that exists in Kafka. It gets no namespace and no escaping, and is never
   * created or reconfigured. Keys go to the partition that Java's producer picks.
   */
  readonly existing?: Readonly<Record<string, string | ExistingKafkaTopic>>
  /**
   * Where consumer groups are kept: in Kafka, where its tools see them, or in the node's `records`.
   * @defaultValue 'records'
   */
  readonly groups?: 'kafka' | 'records'
  /**
   * How long a send is retried while its partition has no leader or too few replicas. 0 to 600_000. It should outlast a
   * failover; a higher value keeps senders waiting for longer in an outage.
   * @defaultValue 30_000
   */
  readonly retryForMs?: number
}

export const topicLengthMax = 249

const names = optionNames<KafkaOptions>(
  {
    tls: true,
    user: true,
    password: true,
    mechanism: true,
    token: true,
    existing: true,
    groups: true,
    retryForMs: true,
  },
  { ssl: 'tls', sasl: 'user', username: 'user', oauthBearerProvider: 'token', topics: 'existing' },
)
const existingNames = optionNames<ExistingKafkaTopic>(
  { topic: true, groups: true },
  { name: 'topic', groupId: 'groups', group: 'groups' },
)

/** @throws {InvalidArgumentError} an option is unknown. */
export function checkKafkaOptionNames(context: MisuseContext, options?: KafkaOptions): void {
  checkCredentialNames(context, 'kafka()', options, names)
  for (const [name, entry] of Object.entries(options?.existing ?? {})) {
    if (typeof entry === 'object')
      checkOptionNames(context, `existing.${name} of kafka()`, entry, existingNames)
  }
}

/** Checks all but the credentials. @throws {InvalidArgumentError} */
export function requireKafkaOptions(options: KafkaOptions | undefined): void {
  requireOptions('credentials of kafka()', options)
  const { existing, groups = 'records', retryForMs = 0 } = options ?? {}
  requireInteger('retryForMs of kafka()', retryForMs, 0, 600_000)
  requireOneOf('groups of kafka()', groups, ['kafka', 'records'])
  requireOptions('existing of kafka()', existing)
  for (const [name, entry] of Object.entries(existing ?? {})) {
    const subject = `existing.${name} of kafka()`
    const isObject = typeof entry === 'object' && entry !== null
    requireTopic(subject, isObject ? entry.topic : entry)
    if (!isObject || entry.groups === undefined) continue
    requireOptions(`groups in ${subject}`, entry.groups)
    for (const [group, id] of Object.entries(entry.groups))
      requireText(`groups.${group} in ${subject}`, id, topicLengthMax)
    if (groups === 'kafka') continue
    throw new InvalidArgumentError(
      `${subject} names group ids of Kafka, which only Kafka's own groups use; expected groups: 'kafka' as well`,
    )
  }
}

function requireTopic(subject: string, topic: unknown): void {
  const isName = typeof topic === 'string' && /^(?!\.\.?$)[\w.-]+$/.test(topic)
  if (isName && topic.length <= topicLengthMax) return
  throw new InvalidArgumentError(
    `the topic in ${subject} is ${shownValue(topic)}; expected 1 to ${topicLengthMax} ASCII letters, digits, ".", "_" or "-"`,
  )
}
