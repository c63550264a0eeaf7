export { kademlia } from './kademlia.ts'
export type {
  Kademlia,
  KademliaEvent,
  KademliaMessage,
  KademliaOptions,
  KademliaView,
} from './types.ts'
