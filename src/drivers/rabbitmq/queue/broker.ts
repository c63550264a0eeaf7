/**
 * What all queues of one store share.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { Outages } from '../../shared/connection/outages.ts'
import type { AmqpChannel } from '../client.ts'
import type { QueueCommands } from '../wire/commands.ts'
import type { Publisher } from '../wire/publisher.ts'

export interface Broker {
  readonly runtime: Runtime
  readonly outages: Outages
  readonly commands: QueueCommands
  readonly publisher: Publisher
  /** Opens a channel on the command connection, which a resource alarm does not block. */
  openChannel(): Promise<AmqpChannel>
  /** Returns the position for the next dead letter. */
  nextPosition(): string
}
