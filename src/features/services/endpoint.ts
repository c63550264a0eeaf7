/**
 * An endpoint is one place where a service can be reached right now. Discovery finds them, a balancer
 * chooses among them, RPC connects to them; this is the one shape they share.
 */
export interface Endpoint {
  /** Unique for each incarnation of an instance, never reused. */
  readonly id: string
  /** `host:port`. */
  readonly address: string
  /** Relative capacity, 0 to 1_000. 0: drain, no new calls. */
  readonly weight: number
  /** The name of the process, such as `order-1`. */
  readonly instance: string
  readonly metadata: Readonly<Record<string, string>>
  /** Present if `serve` has registered it. */
  readonly server?: ServerDescription
}

export interface ServerDescription {
  /** The address can pass to another process while it is listed, so clients compare this with the server's handshake. */
  readonly namespace: string
  /** The procedures that are not `idempotent` in this process. A client's definition can differ during a deploy. */
  readonly atMostOnce: readonly string[]
}

/** Where endpoints come from: a fixed list, discovery, a test. */
export interface EndpointSource {
  /** The present list, an immutable snapshot: the same array until something changes. */
  endpoints(): readonly Endpoint[]
  /**
   * Calls back after each change of the snapshot.
   * @returns a function that unsubscribes.
   */
  subscribe(changed: () => void): () => void
  /** Called when an endpoint was unreachable, so the list may be stale. Absent if the source detects changes by itself. */
  recheck?(): void
  /** Where the list is looked up, for messages. */
  readonly origin?: string | undefined
  /** The namespace of the endpoints, if it is not the node's. The node cannot read its rollouts. */
  readonly foreignNamespace?: string | undefined
}

export function noEndpoint(service: string, origin: string | undefined): string {
  return `no endpoint of ${service} is available${origin === undefined ? '' : ` in ${origin}`}`
}

/** Creates an endpoint source whose list never changes. */
export function fixedEndpoints(endpoints: readonly Endpoint[]): EndpointSource {
  return { endpoints: () => endpoints, subscribe: () => () => {} }
}

/** For an address of which nothing else is known. */
export function endpointAt(address: string): Endpoint {
  return { id: address, address, weight: 1, instance: address, metadata: {} }
}

/** As `holdfast({ release })` has named it, or the metadata of a registration. */
export function releaseOf({ metadata }: Endpoint): string {
  return metadata.release ?? 'unnamed'
}

export function byRelease(
  endpoints: readonly Endpoint[],
): ReadonlyMap<string, readonly Endpoint[]> {
  const groups = new Map<string, Endpoint[]>()
  for (const endpoint of endpoints) {
    const group = groups.get(releaseOf(endpoint)) ?? []
    group.push(endpoint)
    groups.set(releaseOf(endpoint), group)
  }
  return groups
}
