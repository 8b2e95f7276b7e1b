//! Separates an interpreter's code from its memory: its main module becomes one that imports the memory, and that
//! keeps no other state between two calls.

use std::ops::Range;

use wasm_encoder::{
    Encode as _, EntityType, ExportKind, Function, ImportSection, MemoryType, Module, ModuleType, RawSection,
    SectionId,
    reencode::{Reencode as _, RoundtripReencoder},
};
use wasmparser::{
    BinaryReader, Data, DataKind, ExternalKind, FunctionBody, Global, Operator, Parser, Payload, TypeRef,
};
use wasmtime::{bail, error::Context as _};

use super::{linking::Linking, snapshot::MemoryImage};

/// The two parts of the name under which the code imports its memory.
pub(super) const MEMORY_INSTANCE: &str = "snapshot";
pub(super) const MEMORY_EXPORT: &str = "memory";

/// The code imports its functions from here, by their positions. Each instantiation looks up all these names.
pub(super) const HOST_INSTANCE: &str = "host";

/// The function that is added to the code, and sets its globals to their initial values.
pub(super) const RESET_GLOBALS: &str = "reset-globals";

pub(super) struct SplitInterpreter {
    /// The memory of a new instance.
    pub(super) image: MemoryImage,
    pub(super) linking: Linking,
}

/// What a component must know of the code.
#[derive(Default)]
pub(super) struct CodeInterface {
    pub(super) module_type: ModuleType,
    /// The interface and the name of each imported function.
    pub(super) imports: Vec<(String, String)>,
}

impl SplitInterpreter {
    /// Also returns the core module with the code.
    pub(super) fn new(component: &[u8]) -> wasmtime::Result<(Self, Vec<u8>)> {
        let main_module = Parser::new(0).parse_all(component).find_map(|payload| match payload {
            Ok(Payload::ModuleSection { unchecked_range, .. }) => section_bytes(component, &unchecked_range).ok(),
            _ => None,
        });
        let main = MainModule::parse(main_module.context("no core module")?)?;
        let linking = Linking::new(component, &main.interface)?;
        Ok((Self { image: main.image, linking }, main.code.finish()))
    }
}

/// The part of a file that the parser has located.
pub(super) fn section_bytes<'a>(file: &'a [u8], range: &Range<u64>) -> wasmtime::Result<&'a [u8]> {
    file.get(usize::try_from(range.start)?..usize::try_from(range.end)?).context("a section ends outside of its file")
}

pub(super) const fn memory_type(pages: u64) -> MemoryType {
    MemoryType { minimum: pages, maximum: None, memory64: false, shared: false, page_size_log2: None }
}

/// The parts of an interpreter's main module.
struct MainModule {
    /// The module without memory and data.
    code: Module,
    interface: CodeInterface,
    /// The type of each function, imports first.
    function_types: Vec<u32>,
    /// The number of types, and so the index of that of [`RESET_GLOBALS`].
    type_count: u32,
    reset_globals: Function,
    image: MemoryImage,
}

impl MainModule {
    fn parse(module: &[u8]) -> wasmtime::Result<Self> {
        let image = MemoryImage { pages: 0, start: 0, bytes: Vec::new() };
        let mut main = Self {
            code: Module::new(),
            interface: CodeInterface::default(),
            function_types: Vec::new(),
            type_count: 0,
            reset_globals: Function::new([]),
            image,
        };
        for payload in Parser::new(0).parse_all(module) {
            let payload = payload?;
            let section = payload.as_section();
            if let (true, Some((id, range))) = (main.read_section(payload)?, section) {
                let data = main.add_reset_globals(id, section_bytes(module, &range)?)?;
                main.code.section(&RawSection { id, data: &data });
            }
        }
        Ok(main)
    }

    /// The section with what it says about [`RESET_GLOBALS`] as its last entry.
    fn add_reset_globals(&mut self, id: u8, section: &[u8]) -> wasmtime::Result<Vec<u8>> {
        let mut entry = Vec::new();
        if id == SectionId::Type as u8 {
            // A function without parameters and results.
            entry.extend([0x60, 0, 0]);
            self.interface.module_type.ty().function([], []);
        } else if id == SectionId::Function as u8 {
            self.type_count.encode(&mut entry);
        } else if id == SectionId::Export as u8 {
            RESET_GLOBALS.encode(&mut entry);
            ExportKind::Func.encode(&mut entry);
            self.function_types.len().encode(&mut entry);
            self.interface.module_type.export(RESET_GLOBALS, EntityType::Function(self.type_count));
        } else if id == SectionId::Code as u8 {
            self.reset_globals.instructions().end();
            self.reset_globals.encode(&mut entry);
        } else {
            return Ok(section.to_vec());
        }
        let (mut reader, mut count) = (BinaryReader::new(section, 0), Vec::new());
        (reader.read_var_u32()? + 1).encode(&mut count);
        Ok([&count, reader.read_bytes(reader.bytes_remaining())?, &entry].concat())
    }

    fn add_global(&mut self, index: u32, global: &Global<'_>) -> wasmtime::Result<()> {
        if global.ty.mutable {
            let initial = RoundtripReencoder.instruction(global.init_expr.get_operators_reader().read()?)?;
            self.reset_globals.instruction(&initial).instructions().global_set(index);
        }
        Ok(())
    }

    /// Returns whether the section belongs to the code as it is.
    fn read_section(&mut self, payload: Payload<'_>) -> wasmtime::Result<bool> {
        match payload {
            Payload::TypeSection(types) => {
                self.type_count = types.count();
                for function in types.into_iter_err_on_gc_types() {
                    self.interface.module_type.ty().func_type(&RoundtripReencoder.func_type(function?)?);
                }
            }
            Payload::ImportSection(imports) => return self.add_imports(imports).map(|()| false),
            Payload::FunctionSection(types) => {
                self.function_types.extend(types.into_iter().collect::<Result<Vec<_>, _>>()?);
            }
            Payload::MemorySection(memories) => {
                self.image.pages = memories.into_iter().next().context("no memory")??.initial;
                return Ok(false);
            }
            Payload::GlobalSection(globals) => {
                (0..).zip(globals).try_for_each(|(index, global)| self.add_global(index, &global?))?;
            }
            Payload::CodeSectionEntry(body) => check_code(&body)?,
            Payload::ExportSection(exports) => exports.into_iter().try_for_each(|export| self.add_export(export?))?,
            Payload::DataSection(segments) => {
                return segments.into_iter().try_for_each(|segment| self.add_data(&segment?)).map(|()| false);
            }
            Payload::DataCountSection { .. } | Payload::CustomSection(_) => return Ok(false),
            _ => {}
        }
        Ok(true)
    }

    fn add_imports(&mut self, imports: wasmparser::ImportSectionReader<'_>) -> wasmtime::Result<()> {
        let mut section = ImportSection::new();
        for import in imports.into_imports() {
            let import = import?;
            let TypeRef::Func(index) = import.ty else { bail!("the import {} is not a function", import.name) };
            self.function_types.push(index);
            let position = self.interface.imports.len().to_string();
            self.interface.imports.push((import.module.to_owned(), import.name.to_owned()));
            self.interface.module_type.import(HOST_INSTANCE, &position, EntityType::Function(index));
            section.import(HOST_INSTANCE, &position, EntityType::Function(index));
        }

        self.interface.module_type.import(MEMORY_INSTANCE, MEMORY_EXPORT, memory_type(1).into());
        self.code.section(section.import(MEMORY_INSTANCE, MEMORY_EXPORT, memory_type(1)));
        Ok(())
    }

    fn add_export(&mut self, export: wasmparser::Export<'_>) -> wasmtime::Result<()> {
        let entity = match export.kind {
            ExternalKind::Func => {
                EntityType::Function(*self.function_types.get(export.index as usize).context("no such function")?)
            }
            ExternalKind::Memory => memory_type(1).into(),
            // The component uses no others.
            _ => return Ok(()),
        };
        self.interface.module_type.export(export.name, entity);
        Ok(())
    }

    /// Linkers write the segments in ascending order.
    fn add_data(&mut self, segment: &Data<'_>) -> wasmtime::Result<()> {
        let DataKind::Active { offset_expr, .. } = &segment.kind else { bail!("a passive data segment") };
        let Operator::I32Const { value } = offset_expr.get_operators_reader().read()? else {
            bail!("a data segment without a constant address")
        };
        let address = usize::try_from(value)?;
        if self.image.bytes.is_empty() {
            self.image.start = address;
        }

        let offset = address.checked_sub(self.image.start).filter(|offset| *offset >= self.image.bytes.len());
        self.image.bytes.resize(offset.context("data segments are out of order")?, 0);
        self.image.bytes.extend_from_slice(segment.data);
        Ok(())
    }
}

/// Refuses code that changes what a reset does not restore.
fn check_code(body: &FunctionBody<'_>) -> wasmtime::Result<()> {
    use Operator::{ElemDrop, TableCopy, TableFill, TableGrow, TableInit, TableSet};
    for operator in body.get_operators_reader()? {
        if let operator @ (TableSet { .. }
        | TableGrow { .. }
        | TableFill { .. }
        | TableCopy { .. }
        | TableInit { .. }
        | ElemDrop { .. }) = operator?
        {
            bail!("the code changes a table: {operator:?}");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use wasmtime::{Engine, Instance, Memory, Store};

    use super::*;

    fn parse(code: &str) -> wasmtime::Result<MainModule> {
        let text = format!(
            r#"(module (import "a" "b" (func)) (memory 1) (table 1 funcref)
                (global i32 (i32.const 1)) (global $count (mut i64) (i64.const 7))
                (func (export "next") (result i64) {code} global.get $count))"#
        );
        MainModule::parse(&wat::parse_str(text).unwrap())
    }

    #[test]
    fn globals_get_their_initial_values_again() {
        let code = parse("(global.set $count (i64.add (global.get $count) (i64.const 1)))").unwrap().code.finish();
        let mut store = Store::new(&Engine::default(), ());
        let module = wasmtime::Module::new(store.engine(), code).unwrap();
        let memory = Memory::new(&mut store, wasmtime::MemoryType::new(1, None).unwrap()).unwrap();
        let imports = [wasmtime::Func::wrap(&mut store, || ()).into(), memory.into()];
        let instance = Instance::new(&mut store, &module, &imports).unwrap();
        let next = instance.get_typed_func::<(), i64>(&mut store, "next").unwrap();

        assert_eq!([next.call(&mut store, ()).unwrap(), next.call(&mut store, ()).unwrap()], [8, 9]);
        instance.get_typed_func::<(), ()>(&mut store, RESET_GLOBALS).unwrap().call(&mut store, ()).unwrap();
        assert_eq!(next.call(&mut store, ()).unwrap(), 8);
    }

    #[test]
    fn code_that_changes_a_table_is_refused() {
        let error = parse("(table.set (i32.const 0) (ref.null func))").err().unwrap();
        assert!(error.to_string().contains("changes a table"), "{error}");
    }
}
