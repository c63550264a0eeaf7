/**
 * Peers are the processes that run one protocol together. They find each other in the registry, and exchange messages
 * directly.
 */

export interface Peer {
  /** Stable over restarts. */
  readonly process: string
  /** New with every start. */
  readonly incarnation: string
  readonly address: string
}

export interface PeerOptions<Message> {
  /** The feature and its name. Only peers with the same namespace, kind and name exchange messages. */
  readonly kind: string
  readonly name: string
  /**
   * `streams`: messages of up to 16 MiB. `datagrams`: UDP, where 800 bytes of message fit into one packet even when
   * encrypted; a message too large for one packet takes a stream, and so do all messages of a node with `tls`, and those
   * to a peer from which no datagrams come. Messages may then arrive twice.
   */
  readonly transport: 'streams' | 'datagrams'
  /** Called no earlier than a timer after `openPeers` has resolved. If it throws, the message counts as malformed. */
  readonly receive: (from: Peer, message: Message) => void
  /** `current()` or `namesakes()` has changed. Not called for the first list. */
  readonly changed?: () => void
  /** A newer process has registered under the name of this one, and others list it instead. Called once. */
  readonly replaced?: (() => void) | undefined
}

export interface Peers<Message> {
  readonly self: Peer
  /** Returns the registered peers, including this process, sorted by name. During a registry outage it is the last known list. */
  current(): readonly Peer[]
  /** Whether the registry has responded yet. Until then, `current()` says nothing about other processes. */
  hasList(): boolean
  /** Registered processes with the name of this one, as in a deploy that starts the new before it stops the old. */
  namesakes(): readonly Peer[]
  /**
   * Sends JSON at best effort: it may be lost, as when the peer is unknown, gone or too far behind. Protocols repeat
   * what matters. A message to this process itself arrives after the call has returned.
   * @param to the name of a process that is or was registered or has written to us, or an address.
   * @param options `stream` avoids UDP for this message.
   */
  send(to: string, message: Message, options?: { readonly stream?: boolean }): void
  /** Flushes pending messages, deregisters, and closes the sockets. */
  close(): Promise<void>
}
