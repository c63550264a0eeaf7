export {
  backupClusterFolder,
  type FolderBackup,
  type FolderBackupOptions,
} from './backup/folder-backup.ts'
export { type ClusterOptions, type ClusterStores, cluster, clusterStores } from './cluster.ts'
export type { ClusterCredentials, ClusterCredentials as ClusterSecret } from './credentials.ts'
export {
  type ClusterMember,
  type ClusterMemberOptions,
  type ClusterMemberStatus,
  clusterMember,
} from './member.ts'
export {
  type ClusterOperator,
  clusterOperator,
  type MemberReport,
  type MemberStatus,
} from './operator.ts'
