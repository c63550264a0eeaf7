export {
  backupClusterFolder,
  type FolderBackup,
  type FolderBackupOptions,
} from '../../drivers/cluster/backup/folder-backup.ts'
export {
  type ClusterOptions,
  type ClusterStores,
  cluster,
  clusterStores,
} from '../../drivers/cluster/cluster.ts'
export type {
  ClusterCredentials,
  ClusterCredentials as ClusterSecret,
} from '../../drivers/cluster/credentials.ts'
export {
  type ClusterMember,
  type ClusterMemberOptions,
  type ClusterMemberStatus,
  clusterMember,
} from '../../drivers/cluster/member.ts'
export {
  type ClusterOperator,
  clusterOperator,
  type MemberReport,
  type MemberStatus,
} from '../../drivers/cluster/operator.ts'
