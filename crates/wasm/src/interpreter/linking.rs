//! Builds the component of a function: its memory, the interpreter's code as an import, and the host's functions.
//!
//! A linker's own output is not reused, because every call would instantiate it. There the memory belongs to the code,
//! so each host function that uses it is reached through a table that is filled afterwards. Here the memory comes
//! first, and only the allocator needs such a table.

use std::collections::HashMap;

use wasm_encoder::{
    Alias, CanonicalFunctionSection, CanonicalOption, CodeSection, Component, ComponentAliasSection,
    ComponentExportKind, ComponentExportSection, ComponentImportSection, ComponentTypeRef, ComponentTypeSection,
    ComponentValType, ConstExpr, CoreTypeSection, DataSection, ElementSection, Elements, EntityType, ExportKind,
    ExportSection, Function, FunctionSection, ImportSection, InstanceSection, MemorySection, Module, ModuleArg,
    ModuleSection, PrimitiveValType, RawSection, RefType, TableSection, TableType, TypeSection, ValType,
};
use wasmparser::{Parser, Payload};
use wasmtime::{bail, error::Context as _};

use super::{
    call::{ENTRY_POINT, LOCATOR},
    snapshot::MemoryImage,
    split::{CodeInterface, HOST_INSTANCE, MEMORY_EXPORT, MEMORY_INSTANCE, RESET_GLOBALS, memory_type, section_bytes},
};

/// The name under which a function's component imports the interpreter's code.
pub(super) const CODE_IMPORT: &str = "onrush-interpreter";

pub(super) const REALLOC: &str = "cabi_realloc";
const TABLE: &str = "table";
const CODE_INSTANCE: &str = "code";

const TABLE_TYPE: TableType =
    TableType { element_type: RefType::FUNCREF, table64: false, minimum: 1, maximum: Some(1), shared: false };

// The indices of core modules and of core instances.
const MEMORY: u32 = 0;
const CODE_MODULE: u32 = 1;
const FIXUP_MODULE: u32 = 2;
const HOST_FUNCTIONS: u32 = 1;
const RUNNING_CODE: u32 = 2;

/// The part of a function's component that follows its memory, and is the same for all functions.
pub(super) struct Linking {
    sections: Vec<u8>,
}

/// A component under construction, with the sizes of its index spaces.
#[derive(Default)]
struct Builder {
    component: Component,
    /// The index of each imported interface.
    interfaces: HashMap<String, u32>,
    types: u32,
    functions: u32,
    core_functions: u32,
}

impl Linking {
    /// `interpreter` is the component from which the code was taken.
    pub(super) fn new(interpreter: &[u8], code: &CodeInterface) -> wasmtime::Result<Self> {
        let mut builder = Builder::default();
        builder.copy_imports(interpreter)?;
        builder.instantiate_code(code)?;
        builder.export_functions();
        Ok(Self { sections: builder.component.finish().split_off(Component::HEADER.len()) })
    }

    /// A component that starts with this memory.
    pub(super) fn component_with(&self, image: &MemoryImage) -> Vec<u8> {
        let mut component = Component::new();
        component.section(&ModuleSection(&memory_module(image)));
        component.section(InstanceSection::new().instantiate(MEMORY, Vec::<(&str, ModuleArg)>::new()));
        [component.as_slice(), &self.sections].concat()
    }
}

impl Builder {
    /// Linkers write the imported interfaces and their types before the first module.
    fn copy_imports(&mut self, interpreter: &[u8]) -> wasmtime::Result<()> {
        for payload in Parser::new(0).parse_all(interpreter) {
            let payload = payload?;
            let Some((id, range)) = payload.as_section() else { continue };
            match payload {
                Payload::ComponentTypeSection(types) => self.types += types.count(),
                Payload::ComponentAliasSection(types) => self.types += types.count(),
                Payload::ComponentImportSection(imports) => {
                    for import in imports {
                        self.interfaces.insert(import?.name.name.to_owned(), u32::try_from(self.interfaces.len())?);
                    }
                }
                Payload::ModuleSection { .. } => break,
                _ => bail!("the section {id} comes before the first module"),
            }
            self.component.section(&RawSection { id, data: section_bytes(interpreter, &range)? });
        }
        Ok(())
    }

    fn instantiate_code(&mut self, code: &CodeInterface) -> wasmtime::Result<()> {
        let mut types = CoreTypeSection::new();
        types.ty().module(&code.module_type);
        self.component.section(&types);
        self.component.section(ComponentImportSection::new().import(CODE_IMPORT, ComponentTypeRef::Module(0)));
        self.component.section(&ModuleSection(&fixup_module()));

        self.alias(Alias::CoreInstanceExport { instance: MEMORY, kind: ExportKind::Memory, name: MEMORY_EXPORT });
        let realloc = self.alias_core_function(MEMORY, REALLOC);
        let mut functions = Vec::new();
        for (position, (interface, name)) in code.imports.iter().enumerate() {
            functions.push((position.to_string(), ExportKind::Func, self.lower(interface, name, realloc)?));
        }

        let memory = (MEMORY_INSTANCE, ModuleArg::Instance(MEMORY));
        let mut instances = InstanceSection::new();
        instances.export_items(functions);
        instances.instantiate(CODE_MODULE, [memory, (HOST_INSTANCE, ModuleArg::Instance(HOST_FUNCTIONS))]);
        instances.instantiate(FIXUP_MODULE, [memory, (CODE_INSTANCE, ModuleArg::Instance(RUNNING_CODE))]);
        self.component.section(&instances);
        Ok(())
    }

    /// The core function for an import of the code.
    fn lower(&mut self, interface: &str, name: &str, realloc: u32) -> wasmtime::Result<u32> {
        let mut canonical = CanonicalFunctionSection::new();
        if let Some(resource) = name.strip_prefix("[resource-drop]") {
            canonical.resource_drop(self.alias_type(interface, resource)?);
        } else {
            let instance = self.find_interface(interface)?;
            self.alias(Alias::InstanceExport { instance, kind: ComponentExportKind::Func, name });
            canonical.lower(take_index(&mut self.functions), canonical_options(realloc));
        }
        self.component.section(&canonical);
        Ok(take_index(&mut self.core_functions))
    }

    fn export_functions(&mut self) {
        let mut types = ComponentTypeSection::new();
        types.function().params([("method", PrimitiveValType::String), ("url", PrimitiveValType::String)]).result(None);
        types.defined_type().list(PrimitiveValType::U8);
        types.function().params::<_, PrimitiveValType>([]).result(Some(ComponentValType::Type(self.types + 1)));
        self.component.section(&types);

        let entry_point = self.alias_core_function(RUNNING_CODE, ENTRY_POINT);
        let realloc = self.alias_core_function(RUNNING_CODE, REALLOC);
        let reset_globals = CanonicalOption::PostReturn(self.alias_core_function(RUNNING_CODE, RESET_GLOBALS));
        let locator = self.alias_core_function(MEMORY, LOCATOR);
        let mut functions = CanonicalFunctionSection::new();
        functions.lift(entry_point, self.types, [&canonical_options(realloc)[..], &[reset_globals]].concat());
        functions.lift(locator, self.types + 2, [CanonicalOption::Memory(0)]);
        let mut exports = ComponentExportSection::new();
        exports.export(ENTRY_POINT, ComponentExportKind::Func, self.functions, None);
        exports.export(LOCATOR, ComponentExportKind::Func, self.functions + 1, None);
        self.component.section(&functions).section(&exports);
    }

    fn find_interface(&self, name: &str) -> wasmtime::Result<u32> {
        self.interfaces.get(name).copied().with_context(|| format!("{name} is not imported"))
    }

    fn alias_type(&mut self, interface: &str, name: &str) -> wasmtime::Result<u32> {
        let instance = self.find_interface(interface)?;
        self.alias(Alias::InstanceExport { instance, kind: ComponentExportKind::Type, name });
        Ok(take_index(&mut self.types))
    }

    fn alias_core_function(&mut self, instance: u32, name: &str) -> u32 {
        self.alias(Alias::CoreInstanceExport { instance, kind: ExportKind::Func, name });
        take_index(&mut self.core_functions)
    }

    fn alias(&mut self, alias: Alias<'_>) {
        self.component.section(ComponentAliasSection::new().alias(alias));
    }
}

const fn canonical_options(realloc: u32) -> [CanonicalOption; 3] {
    [CanonicalOption::Memory(0), CanonicalOption::Realloc(realloc), CanonicalOption::UTF8]
}

const fn take_index(count: &mut u32) -> u32 {
    *count += 1;
    *count - 1
}

/// A module with the types of the allocator and of the locator.
fn start_module() -> Module {
    let mut types = TypeSection::new();
    types.ty().function([ValType::I32; 4], [ValType::I32]);
    types.ty().function([], [ValType::I32]);
    let mut module = Module::new();
    module.section(&types);
    module
}

/// The memory, an allocator that calls the one in its table, and the locator.
fn memory_module(image: &MemoryImage) -> Module {
    let mut realloc = Function::new([]);
    realloc.instructions().local_get(0).local_get(1).local_get(2).local_get(3).i32_const(0).call_indirect(0, 0).end();
    // Its list is described at address 0. That is the far end of the stack, where a new instance has zeros.
    let mut locator = Function::new([]);
    locator.instructions().i32_const(0).end();
    let mut exports = ExportSection::new();
    exports.export(LOCATOR, ExportKind::Func, 1).export(MEMORY_EXPORT, ExportKind::Memory, 0);
    exports.export(TABLE, ExportKind::Table, 0).export(REALLOC, ExportKind::Func, 0);
    let address = ConstExpr::i32_const(i32::try_from(image.start).unwrap_or(i32::MAX));

    let mut module = start_module();
    module
        .section(FunctionSection::new().function(0).function(1))
        .section(TableSection::new().table(TABLE_TYPE))
        .section(MemorySection::new().memory(memory_type(image.pages)))
        .section(&exports)
        .section(CodeSection::new().function(&realloc).function(&locator))
        .section(DataSection::new().active(0, &address, image.bytes.iter().copied()));
    module
}

/// Puts the code's allocator into the table.
fn fixup_module() -> Module {
    let mut imports = ImportSection::new();
    imports.import(MEMORY_INSTANCE, TABLE, TABLE_TYPE).import(CODE_INSTANCE, REALLOC, EntityType::Function(0));
    let allocator = Elements::Functions([0].as_slice().into());

    let mut module = start_module();
    module.section(&imports).section(ElementSection::new().active(None, &ConstExpr::i32_const(0), allocator));
    module
}
