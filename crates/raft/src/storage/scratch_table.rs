//! A table that belongs to no group, for a state that is built before it is installed.

use std::{fs, path::Path, sync::Arc};

use onrush_table::Table;

use super::{
    StorageConfig,
    disk::Durability,
    rocksdb_table::{RocksDbTables, TableAccess},
    table_files::{TableFiles, TableStore as _},
};

/// Takes the rows that exceed memory. Its owner deletes the directory once no state reads it.
pub struct ScratchTable(Arc<dyn TableFiles>);

impl ScratchTable {
    /// Creates one below `dir`. Blocks on the disk.
    ///
    /// # Errors
    /// The disk's.
    pub fn create(dir: &Path, config: &StorageConfig) -> std::io::Result<Self> {
        fs::create_dir_all(dir)?;
        let files = RocksDbTables::new(dir, config, TableAccess::ReadWrite).create(0)?;
        files.set_kept(true);
        Ok(Self(files))
    }

    /// Moves the overlay of a table here. It must have no base, or one from this method. Blocks on the disk.
    ///
    /// # Errors
    /// The disk's.
    pub fn flush(&self, table: &mut Table) -> std::io::Result<()> {
        self.0.write(&mut table.changes(), Durability::Ordered)?;
        *table = Table::over(Arc::clone(&self.0).rows());
        Ok(())
    }
}
