export {
  type EmbeddedDatabase,
  type EmbeddedDatabaseOptions,
  type EmbeddedDurability,
  type EmbeddedOptions,
  type EmbeddedStores,
  embedded,
  embeddedDatabase,
  embeddedFile,
} from '../../../stores/embedded.ts'
